// JSON for display and for downloads.

import { decodeUtf8 } from "./format.js";

/** Deeper levels are not indented further, so that the output stays linear in the input. */
const MAX_INDENT_LEVELS = 32;

/** Whether the text is a JSON object or array. */
export function isJson(source) {
  try {
    return /^\s*[[{]/.test(source) && JSON.parse(source) !== null;
  } catch {
    return false;
  }
}

/** Indents valid JSON. Only white space changes: parsing would round numbers and drop repeated names. */
export function indentJson(source) {
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, MAX_INDENT_LEVELS))}`;
  return source.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token[0] === '"') return token;
    if (token === ":") return ": ";
    if (token === ",") return `,${newLine()}`;
    if (token === "{" || token === "[") {
      depth++;
      return token + newLine();
    }
    if (token === "}" || token === "]") {
      depth--;
      return newLine() + token;
    }
    return token.replace(/\s/g, "");
  });
}

/** Nested byte strings as JSON. A string that is not UTF-8 becomes `{"base64": …}`. */
export const toJson = (data) =>
  JSON.stringify(
    data,
    (name, value) =>
      typeof value === "string" && name !== "base64" ? (decodeUtf8(value) ?? { base64: btoa(value) }) : value,
    2,
  );
