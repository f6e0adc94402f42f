/** Lets `util.inspect` print a draft or a view like the plain value. It prints a shallow copy in its place. */

const LAST = new WeakMap<object, object>();

/** Returns `plain`, or the last such value for `shown` if that has the same content. `inspect` finds a cycle only by meeting an object again. */
export function inspected<Plain extends object>(shown: object, plain: Plain): Plain {
  const last = LAST.get(shown);
  const [before, now] = [last && contentOf(last), contentOf(plain)];
  if (before?.length === now.length && before.every((part, at) => Object.is(part, now[at])))
    return last as Plain;
  LAST.set(shown, plain);
  return plain;
}

function contentOf(plain: object): unknown[] {
  if (plain instanceof Map || plain instanceof Set) return [...plain.entries()].flat();
  return [Reflect.get(plain, "length"), ...Object.entries(plain).flat()];
}
