// Jobs of BullMQ: added one by one, as requests of a web application add them, then processed.
"use strict";
const { Queue, Worker } = require("bullmq");
const { CONCURRENCY, connection, measure } = require("./measure.js");

const PATIENCE_MS = 1000 * Number(process.env.SECONDS);
const QUEUE = process.env.QUEUE ?? "mail";

async function main() {
  const queue = new Queue(QUEUE, { connection });
  await queue.waitUntilReady();
  let added = 0;
  await measure("jobs added", () => queue.add("welcome", { user: added++, language: "en", template: "welcome" }));

  const worker = new Worker(QUEUE, async (job) => job.data.user, { connection, concurrency: CONCURRENCY });
  const done = await new Promise((resolve, reject) => {
    let done = 0;
    let end = Infinity;
    worker.on("error", reject);
    worker.on("completed", () => {
      if (done === 0) {
        console.log("begin jobs processed");
        end = performance.now() + PATIENCE_MS;
      }
      done++;
      if (done === added || performance.now() > end) resolve(done);
    });
  });
  console.log(`end ${done}`);
  // The jobs that are left are nobody's.
  process.exit();
}

main();
