// A queue of BullMQ and its worker: adds jobs until SIGTERM, then waits for the last and checks what became of each.
"use strict";
const { Queue, Worker } = require("bullmq");
const { version } = require("bullmq/package.json");
const { attempt, connection, note, printErrors, sleep, stopping } = require("./common.js");

const CONCURRENCY = 50;
const ADDING = 5;
const WORK_MS = 5;
const PATIENCE_MS = 90_000;
// BullMQ's own 30 s would only make the end longer: a job whose worker has lost it is found after these two.
const LOST = { lockDuration: 10_000, stalledInterval: 5_000 };
// For a long run: limits the rate, and removes all but the latest completed jobs.
const RATE = Number(process.env.JOBS_PER_SECOND ?? 0);
const KEPT_JOBS = 200;

const queue = new Queue("mail", { connection });
const worker = new Worker("mail", work, { connection, concurrency: CONCURRENCY, ...LOST });
const acknowledged = [];
const runs = new Map();
const completions = new Map();
const stalled = new Set();
const removed = new Set();
let connections = 0;

const count = (map, id) => map.set(id, (map.get(id) ?? 0) + 1);
const twice = (map) => [...map].filter(([id, times]) => times > 1 && !stalled.has(id)).length;

async function work(job) {
  count(runs, job.id);
  await sleep(WORK_MS);
}

async function add() {
  while (!stopping()) {
    const pace = RATE && sleep((1000 * ADDING) / RATE);
    const job = await attempt(() => queue.add("welcome", { language: "en", template: "welcome" }));
    if (job) acknowledged.push(job.id);
    await pace;
  }
}

/** Notes a job as completed before it removes it, because the removal's reply can be lost. */
async function removeCompleted() {
  while (RATE && !stopping()) {
    await sleep(500);
    const ids = (await attempt(() => queue.getRanges(["completed"], KEPT_JOBS, -1))) ?? [];
    for (const id of ids) removed.add(id);
    await Promise.all(ids.map((id) => attempt(() => queue.remove(id))));
  }
}

/** Waits until nothing is left to do, or for PATIENCE_MS. */
async function workOff() {
  const end = Date.now() + PATIENCE_MS;
  let left;
  do {
    await sleep(200);
    left = await queue.getJobCountByTypes("waiting", "active", "delayed", "prioritized");
  } while (left > 0 && Date.now() < end);
}

async function main() {
  queue.on("error", note);
  worker.on("error", note);
  worker.on("ready", () => connections++);
  worker.on("completed", (job) => count(completions, job.id));
  worker.on("stalled", (id) => stalled.add(id));
  await queue.waitUntilReady();
  console.log("begun");
  await Promise.all([...Array.from({ length: ADDING }, add), removeCompleted()]);
  await workOff();

  const latest = new Map(acknowledged.map((id, index) => [id, index]));
  const completed = new Set([...removed, ...(await queue.getRanges(["completed"], 0, -1))]);
  // A number that is given to a second job was lost with the first one.
  const missing = acknowledged.filter((id, index) => !completed.has(id) || latest.get(id) !== index);
  const repeated = twice(runs) + twice(completions);
  console.log(`BullMQ ${version}`);
  console.log(`  ${acknowledged.length} jobs acknowledged, ${missing.length} of them lost or not completed`);
  console.log(`  ${completed.size - latest.size} more added without a reply, and completed`);
  console.log(`  ${stalled.size} jobs were lost by the worker and run again; ${repeated} others ran twice`);
  console.log(`  the worker connected again by itself ${connections - 1} times`);
  for (const id of missing.filter((id) => !completed.has(id)).slice(0, 5)) console.log(`  job ${id}: ${await queue.getJobState(id)}`);
  printErrors();
  process.exit(missing.length > 0 || repeated > 0 ? 1 : 0);
}

main();
