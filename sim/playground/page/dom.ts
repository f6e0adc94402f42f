/** Creates and updates elements. Text only becomes text, never HTML. */

/** Returns the element that matches a selector. Throws if the page has no such element. */
export function find(selector: string): HTMLElement {
  return findAs(HTMLElement, selector);
}

/** Like `find`, but also checks the type of the element. */
export function findAs<Found extends HTMLElement>(type: new () => Found, selector: string): Found {
  const found = document.querySelector(selector);
  if (found instanceof type) return found;
  throw new Error(`the page has no ${selector}`);
}

/** Creates an element with a class and children. */
export function make<Name extends keyof HTMLElementTagNameMap>(
  name: Name,
  className = "",
  ...children: readonly (Node | string)[]
): HTMLElementTagNameMap[Name] {
  const element = document.createElement(name);
  if (className !== "") element.className = className;
  element.append(...children);
  return element;
}

export function button(text: string, onClick: () => void): HTMLButtonElement {
  const element = make("button", "", text);
  element.type = "button";
  element.addEventListener("click", onClick);
  return element;
}

/** Sets the text of an element only if it has changed, so that the user's selection survives. */
export function setText(element: Element, text: string): void {
  if (element.textContent !== text) element.textContent = text;
}

/** The element of an item, and how to show a newer state of the item. */
interface Row<Item> {
  readonly element: HTMLElement;
  update?(item: Item): void;
}

/** Shows one element for each item. Elements of items that are still there are kept, and so is their focus. */
export class Rows<Item> {
  readonly #parent: HTMLElement;
  readonly #keyOf: (item: Item) => string;
  readonly #create: (item: Item) => Row<Item>;
  #rows: ReadonlyMap<string, Row<Item>> = new Map();

  constructor(
    parent: HTMLElement,
    keyOf: (item: Item) => string,
    create: (item: Item) => Row<Item>,
  ) {
    this.#parent = parent;
    this.#keyOf = keyOf;
    this.#create = create;
  }

  show(items: readonly Item[]): void {
    const rows = new Map<string, Row<Item>>();
    for (const item of items) {
      const key = this.#keyOf(item);
      const row = this.#rows.get(key) ?? this.#create(item);
      row.update?.(item);
      rows.set(key, row);
    }
    for (const [key, { element }] of this.#rows) if (!rows.has(key)) element.remove();
    let next = this.#parent.firstElementChild;
    for (const { element } of rows.values()) {
      if (element === next) next = next.nextElementSibling;
      else this.#parent.insertBefore(element, next);
    }
    this.#rows = rows;
  }
}
