/** Creates and updates elements, and formats their texts. Text from the cluster only becomes text, never HTML. */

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
export interface Row<Item> {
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

// Formats numbers and times for people.

const whole = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const precise = new Intl.NumberFormat("en-US", { maximumFractionDigits: 1 });

/** Returns a number without decimals, or with one if it is small. */
export function count(value: number): string {
  return value > 0 && value < 9.5 ? precise.format(value) : whole.format(value);
}

export function milliseconds(value: number): string {
  return value < 10_000 ? `${count(value)} ms` : duration(value);
}

/** Returns a number of bytes as text, such as 34 MB. */
export function size(bytes: number): string {
  const units = ["B", "kB", "MB", "GB", "TB"];
  const at = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  return `${count(bytes / 1000 ** at)} ${units[at]}`;
}

/** Returns a duration in the largest unit that fits. */
export function duration(ms: number): string {
  const seconds = Math.round(ms / 1000);
  if (seconds < 100) return `${seconds} s`;
  const minutes = Math.round(seconds / 60);
  if (minutes < 100) return `${minutes} min`;
  const hours = Math.round(minutes / 60);
  return hours < 48 ? `${hours} h` : `${Math.round(hours / 24)} days`;
}

/** Returns the time of day of a moment `agoMs` ago. */
export function timeOfDay(agoMs: number): string {
  return new Date(Date.now() - agoMs).toLocaleTimeString("en-GB");
}

/** Joins names: a, b and c. */
export function list(names: readonly string[]): string {
  return new Intl.ListFormat("en-GB").format(names);
}
