// The server: lib/ferricstore/dashboard/api.ex is the other side.

import { toBytes } from "./format.js";

const TIMEOUT_MS = 30_000;
const SLOW_TIMEOUT_MS = 300_000;

/** Keeps a login for as long as the tab is open. */
export const remember = (user, password) => sessionStorage.setItem("login", btoa(toBytes(`${user}:${password}`)));
export const hasLogin = () => sessionStorage.getItem("login") !== null;
export const forget = () => sessionStorage.removeItem("login");

async function ask(path, options, timeoutMs = TIMEOUT_MS) {
  // Other sites cannot send this header, so they cannot make the browser run commands.
  const headers = { "x-ferricstore-dashboard": "1" };
  if (hasLogin()) headers.authorization = `Basic ${sessionStorage.getItem("login")}`;
  const response = await fetch(`dashboard/${path}`, {
    ...options,
    headers,
    signal: AbortSignal.timeout(timeoutMs),
  }).catch(() => {
    throw new Error("The server did not reply. A command that was sent may still have run.");
  });
  const answer = JSON.parse(await response.text(), keepLargeIntegers);
  if (!response.ok) throw Object.assign(new Error(answer.error), { status: response.status });
  return answer;
}

const keepLargeIntegers = (_key, value, context) =>
  Number.isInteger(value) && !Number.isSafeInteger(value) && /^-?\d+$/.test(context?.source)
    ? BigInt(context.source)
    : value;

/** A status reply, which the server sends as plain text: OK, or an error inside an array. */
export class Status {
  constructor(text) {
    this.text = text;
  }
}

function decode(reply) {
  if (typeof reply !== "string") return reply?.map?.(decode) ?? reply;
  return reply.length % 4 === 0 && !/[^A-Za-z0-9+/=]/.test(reply) ? atob(reply) : new Status(reply);
}

async function post(route, commands, db, timeoutMs) {
  const body = JSON.stringify(commands.map((words) => words.map((word) => btoa(word))));
  const answers = await ask(`${route}?db=${db}`, { method: "POST", body }, timeoutMs);
  return answers.map(({ result, error }) => (error ? new Error(error) : decode(result)));
}

function firstOrThrow(replies) {
  const error = replies.find((reply) => reply instanceof Error);
  if (error) throw error;
  return replies[0];
}

export const figures = () => ask("figures");
export const nodes = () => ask("nodes");
export const slots = () => ask("slots", {}, SLOW_TIMEOUT_MS);

/** The replies to several read-only commands; an Error stands for one that failed. */
export const pipeline = async (commands, db = 0) => (commands.length === 0 ? [] : post("commands", commands, db));

/** The reply to one read-only command. */
export const command = async (words, db = 0) => firstOrThrow(await pipeline([words], db));

/** The same for a command whose reply can be large. */
export const slowCommand = async (words, db) => firstOrThrow(await post("commands", [words], db, SLOW_TIMEOUT_MS));

/** The reply to any command that the user's ACL allows. */
export const execute = async (words, db = 0) => firstOrThrow(await post("console", [words], db));

/** Runs `writes` as a transaction, but only if the command `read` on `key` still replies `expected`. */
export const edit = async ({ key, read, expected, writes }, db = 0) =>
  firstOrThrow(await post("edit", [[key, expected], read, ...writes], db));
