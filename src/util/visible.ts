/** Escapes the characters with which a text could control a terminal, or pose as other output. */

const CONTROL = /[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu;

const SHORT: Readonly<Record<string, string>> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

/** Replaces control characters, except those in `kept`, by escapes of JSON. So the result of `JSON.stringify` keeps its value. */
export function visible(text: string, kept: string = ""): string {
  return text.replaceAll(CONTROL, (found) => {
    if (kept.includes(found)) return found;
    return SHORT[found] ?? `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}
