// What the programs of Node.js here share.
"use strict";

const PAUSE_MS = 20;
const connection = { host: "127.0.0.1", port: Number(process.env.SERVER_PORT) };
if (process.env.RECONNECT_MS) connection.retryStrategy = () => Number(process.env.RECONNECT_MS);
// After a switchover, the old source refuses writes. 2 reconnects, and sends the command again.
connection.reconnectOnError = (error) => (error.message.includes("READONLY") ? 2 : false);
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

let stopping = false;
process.on("SIGTERM", () => (stopping = true));
const errors = new Map();
let lastReply = Date.now();

/** Counts an error that an application would see. */
function note(error) {
  const text = `${error.name}: ${error.message}`.replace(/job \d+/, "job …");
  errors.set(text, (errors.get(text) ?? 0) + 1);
}

/** The reply, or undefined after an error. Prints for how long there was none, for outages.py. */
async function attempt(command) {
  try {
    const reply = await command();
    const now = Date.now();
    if (now - lastReply > PAUSE_MS) console.log(`pause ${lastReply / 1000} ${now / 1000}`);
    lastReply = now;
    return reply;
  } catch (error) {
    note(error);
    await sleep(50);
  }
}

function printErrors() {
  for (const [text, times] of errors) console.log(`  the application saw ${times} × ${text}`);
}

module.exports = { attempt, connection, note, printErrors, sleep, stopping: () => stopping };
