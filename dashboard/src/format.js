// Values as people read them. Keys and values are byte strings: one character for each byte.

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const three = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
export const hex = (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;

/** The byte string of what somebody has typed. */
export const toBytes = (typed) =>
  Array.from(new TextEncoder().encode(typed), (byte) => String.fromCharCode(byte)).join("");

export function toArray(bytes) {
  const array = new Uint8Array(bytes.length);
  for (let at = 0; at < bytes.length; at++) array[at] = bytes.charCodeAt(at);
  return array;
}

/** The text of a byte string, or undefined if it is not UTF-8. */
export function decodeUtf8(bytes) {
  try {
    return utf8.decode(toArray(bytes));
  } catch {
    return undefined;
  }
}

/** A byte string as text, with escapes for what is none. */
export const text = (bytes) => decodeUtf8(bytes)?.replace(/(?![\n\t])\p{Cc}/gu, hex) ?? bytes.replace(/[^ -~]/g, hex);

/** The same for a cell of a table. */
export function brief(value, most = 300) {
  const all = text(String(value ?? ""));
  return all.length > most ? `${all.slice(0, most)}…` : all;
}

export const count = new Intl.NumberFormat("en", { maximumFractionDigits: 0 }).format;
export const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 }).format;

function inUnits(units) {
  return (value) => {
    const [unit, factor] = Object.entries(units).findLast(([, factor]) => factor === 1 || factor <= value);
    return `${three.format(value / factor)} ${unit}`;
  };
}

export const size = inUnits({ B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 });
export const micros = inUnits({ µs: 1, ms: 1e3, s: 1e6, min: 60e6, h: 3600e6, days: 86400e6 });
export const seconds = (value) => (Number(value) === 0 ? "0 s" : micros(value * 1e6));

/** [a, 1, b, 2] as [[a, 1], [b, 2]]. */
export const pairs = (list) => Array.from({ length: list.length / 2 }, (_, at) => list.slice(2 * at, 2 * at + 2));
