// The names of keys, fields and members. Two different names must not look the same.

import { decodeUtf8, hex, toBytes } from "./format.js";

/** Spaces at either end or in a run, other white space, controls, and characters without a glyph. */
const INVISIBLE = /(^ +| +$| {2,}|(?:(?! )[\p{Z}\p{Cc}\p{Cf}\p{Default_Ignorable_Code_Point}\u2800])+)/u;
/** An accent that is stored apart from its letter looks like the usual single character. */
const INVISIBLE_OR_ACCENT = new RegExp(`(\\p{M}+|${INVISIBLE.source.slice(1)}`, "u");
const NOT_PRINTABLE_ASCII = /(^ +| +$| {2,}|[^ -~]+)/;
const NAMED = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

const escapeBytes = (bytes) => Array.from(bytes, (byte) => NAMED[byte] ?? hex(byte)).join("");

/** A name as parts that alternate between visible text and the escapes of what is invisible. */
export function nameParts(bytes) {
  const decoded = decodeUtf8(bytes);
  if (decoded === undefined)
    return bytes.split(NOT_PRINTABLE_ASCII).map((part, at) => (at % 2 ? escapeBytes(part) : part));
  const marked = decoded.normalize("NFC") === decoded ? INVISIBLE : INVISIBLE_OR_ACCENT;
  return decoded.split(marked).map((part, at) => (at % 2 ? escapeBytes(toBytes(part)) : part));
}

export const isPlainName = (bytes) => nameParts(bytes).length === 1;

/** The name as text that `fromEscaped` reads back exactly. */
export const toEscapedName = (bytes) =>
  nameParts(bytes)
    .map((part, at) => (at % 2 ? part : part.replaceAll("\\", "\\\\")))
    .join("");
