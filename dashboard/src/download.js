// Saving a whole value as a file.

import { slowCommand } from "./api.js";
import { size, text, toArray } from "./format.js";
import { toJson } from "./json.js";
import { TYPES } from "./types.js";

/** The browser holds a value several times over while it decodes it. */
const MAX_DOWNLOAD_BYTES = 128 * 1024 * 1024;
const MAX_FILE_NAME_LENGTH = 100;

/** Reads the value with one command, so the file shows it at one moment. */
export async function download({ db, name, type, bytes }) {
  if (bytes > MAX_DOWNLOAD_BYTES)
    throw new Error(`A value above ${size(MAX_DOWNLOAD_BYTES)} is too large for the browser. Use ferricstore cli.`);
  const { words, shape } = TYPES[type].whole;
  const reply = await slowCommand([words[0], name, ...words.slice(1)], db);
  if (reply === null || (shape && reply.length === 0 && type !== "stream"))
    throw new Error("This key no longer exists.");
  const content = shape ? toJson(shape(reply)) : toArray(reply);
  const stem = text(name)
    .replace(/[^\p{L}\p{N}._-]/gu, "_")
    .slice(0, MAX_FILE_NAME_LENGTH);
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  link.download = `${stem || "value"}${type === "string" ? "" : ".json"}`;
  link.click();
  URL.revokeObjectURL(link.href);
}
