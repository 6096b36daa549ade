// What the programs here share: where the server is, and the lines by which bench-workloads takes the time.
"use strict";

const connection = { host: "127.0.0.1", port: Number(process.env.SERVER_PORT), maxRetriesPerRequest: null };
const CONCURRENCY = 50;
const MAX_JOBS = Number(process.env.MAX_JOBS ?? Infinity);

/** Does `work` again and again, on as many strands as a busy process has requests, for SECONDS. */
async function measure(what, work) {
  const end = performance.now() + Number(process.env.SECONDS) * 1000;
  let count = 0;
  async function strand() {
    while (performance.now() < end && count < MAX_JOBS) {
      await work();
      count++;
    }
  }
  console.log(`begin ${what}`);
  await Promise.all(Array.from({ length: CONCURRENCY }, strand));
  console.log(`end ${count}`);
}

const below = (limit) => Math.floor(Math.random() * limit);

module.exports = { CONCURRENCY, below, connection, measure };
