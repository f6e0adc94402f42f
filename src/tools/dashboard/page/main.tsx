/** Shows the view that the fragment of the URL names, such as `#queues?queue=mail&state=dead`. */

import { render } from "preact";
import type { View } from "../api.ts";
import { Cluster } from "./cluster.tsx";
import { partOf, settings } from "./connection.tsx";
import { mayNavigate } from "./drafts.ts";
import { QueueView } from "./jobs.tsx";
import { Queues, Schedules } from "./lists.tsx";
import { capital, route } from "./parts.tsx";
import { Releases } from "./releases.tsx";
import { Tables } from "./tables.tsx";
import { Usage } from "./usage.tsx";

function contentOf(view: View) {
  const { queue } = route().fields;
  if (view === "cluster") return <Cluster />;
  if (view === "schedules") return <Schedules />;
  if (view === "tables") return <Tables />;
  if (view === "usage") return <Usage />;
  if (view === "releases") return <Releases />;
  return queue === undefined ? <Queues /> : <QueueView key={queue} name={queue} />;
}

function show(): void {
  const { view, fields } = route();
  const tabs = settings.views.map((name) => (
    <a href={`#${name}`} aria-current={name === view ? "page" : undefined}>
      {capital(name)}
    </a>
  ));
  document.title = `${fields["queue"] ?? capital(view)} – quorate`;
  render(tabs, partOf("header nav"));
  render(contentOf(view), partOf("main"));
}

addEventListener("hashchange", ({ oldURL }) => {
  if (mayNavigate(route(new URL(oldURL).hash), route())) show();
  else history.replaceState(undefined, "", oldURL);
});
show();
