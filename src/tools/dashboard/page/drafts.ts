/** Keeps track of forms with unsaved input, so that the page asks before it drops one. */

import { useLayoutEffect } from "preact/hooks";
import type { View } from "../api.ts";
import type { Fields } from "./connection.tsx";

/** The view and the fields that the fragment of the URL names. */
export interface Route {
  readonly view: View;
  readonly fields: Fields;
}

/** The fields of the URL that a form with unsaved input depends on. The form is dropped if one of them changes, or the view. */
type Draft = { readonly fields: readonly string[] };

const drafts = new Set<Draft>();

/** Announces the unsaved input of a form while `isChanged` holds. */
export function useDraft(isChanged: boolean, ...fields: readonly string[]): void {
  useLayoutEffect(() => {
    const draft = { fields };
    if (isChanged) drafts.add(draft);
    return () => void drafts.delete(draft);
  }, [isChanged]);
}

/** Returns whether the open form may be dropped. Asks the user if it has unsaved input. */
export function mayDiscard(): boolean {
  if (drafts.size > 0 && !confirm("Discard what you have typed? It is not saved.")) return false;
  drafts.clear();
  return true;
}

/** Like `mayDiscard`, but asks only if the step from one route to the other would drop the form. */
export function mayNavigate(from: Route, to: Route): boolean {
  const isMoved = (name: string): boolean => from.fields[name] !== to.fields[name];
  const isKept = from.view === to.view && ![...drafts].some(({ fields }) => fields.some(isMoved));
  return isKept || mayDiscard();
}

addEventListener("beforeunload", (event) => {
  if (drafts.size > 0) event.preventDefault();
});
