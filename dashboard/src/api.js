// The server: lib/ferricstore/dashboard/api.ex is the other side.

import { toBytes } from "./format.js";

const PATIENCE_MS = 30_000;

/** Keeps a login for as long as the tab is open. */
export const remember = (user, password) => sessionStorage.setItem("login", btoa(toBytes(`${user}:${password}`)));
export const hasLogin = () => sessionStorage.getItem("login") !== null;
export const forget = () => sessionStorage.removeItem("login");

async function ask(path, options) {
  const headers = hasLogin() ? { authorization: `Basic ${sessionStorage.getItem("login")}` } : {};
  const response = await fetch(`dashboard/${path}`, {
    ...options,
    headers,
    signal: AbortSignal.timeout(PATIENCE_MS),
  }).catch(() => {
    throw new Error("The server does not answer.");
  });
  const answer = await response.json();
  if (!response.ok) throw Object.assign(new Error(answer.error), { status: response.status });
  return answer;
}

const decode = (reply) => (typeof reply === "string" ? atob(reply) : (reply?.map?.(decode) ?? reply));

export const figures = () => ask("figures");

/** The replies to several commands; an Error stands for one that has failed. */
export async function pipeline(commands, db = 0) {
  if (commands.length === 0) return [];
  const body = JSON.stringify(commands.map((words) => words.map((word) => btoa(word))));
  const answers = await ask(`commands?db=${db}`, { method: "POST", body });
  return answers.map(({ result, error }) => (error ? new Error(error) : decode(result)));
}

/** The reply to one command. */
export async function command(words, db = 0) {
  const [reply] = await pipeline([words], db);
  if (reply instanceof Error) throw reply;
  return reply;
}
