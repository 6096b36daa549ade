// ioredis, node-redis and BullMQ while their cluster is split. There are no faults, so any error
// fails the test. ../README.md describes the rounds and stages.
"use strict";
const assert = require("node:assert/strict");
const fs = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");
const { createClient, createCluster } = require("redis");

const address = (name) => ({ host: "127.0.0.1", port: Number(process.env[name]) });
const [ordinary, seed] = [address("ORDINARY_PORT"), address("SEED_PORT")];
// One in each third of the slots.
const TAGS = ["{b}", "{c}", "{a}"];
const SCRIPT = "return redis.call('INCR', KEYS[1])";
const ROUND_PAUSE_MS = 50;

function fail(name, error) {
  console.log(`wrong ${name}: ${error.stack}`);
  process.exit(1);
}

const strict = (name, emitter) => emitter.on("error", (error) => fail(name, error));

function unwrap(replies) {
  return replies.map(([error, reply]) => {
    if (error) throw error;
    return reply;
  });
}

/** Counts what arrives under each name, and lets a round wait for a count. */
class Arrivals {
  counts = new Map();

  add(name) {
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
    this.wake?.();
  }

  // The script bounds this wait, as it does every stage.
  async until(name) {
    while (!this.counts.has(name)) await new Promise((resolve) => (this.wake = resolve));
  }

  assertEachOnce() {
    assert.deepEqual([...this.counts].filter(([, count]) => count !== 1), []);
  }
}

/** Each round raises a counter in every third of the slots by three, in three ways. */
function counters(name, client, operations) {
  const keys = TAGS.map((tag) => `${tag}${name}`);
  return {
    async round(number) {
      const expected = (offset) => keys.map(() => 3 * number + offset);
      const each = (operation) => Promise.all(keys.map(operation));
      assert.deepEqual(await operations.pipeline(keys), expected(1));
      assert.deepEqual(await each(operations.transaction), expected(2));
      assert.deepEqual(await each(operations.script), expected(3));
    },
    async verify(rounds) {
      for (const key of keys) {
        assert.deepEqual(await client.get(key), String(3 * rounds));
        assert.deepEqual(await client.get(`${key}:transactions`), String(rounds));
      }
    },
  };
}

function ofIoredis(name, client) {
  strict(name, client).defineCommand("raise", { numberOfKeys: 1, lua: SCRIPT });
  // In Cluster mode, ioredis allows a pipeline only on one node.
  const batches = (keys) => (client.isCluster ? keys.map((key) => [key]) : [keys]);
  const send = (keys) => client.pipeline(keys.map((key) => ["incr", key])).exec();
  return counters(name, client, {
    pipeline: async (keys) => unwrap((await Promise.all(batches(keys).map(send))).flat()),
    transaction: async (key) =>
      unwrap(await client.multi().incr(key).incr(`${key}:transactions`).exec())[0],
    script: (key) => client.raise(key),
  });
}

async function ofNodeRedis(name, client) {
  await strict(name, client).connect();
  return counters(name, client, {
    pipeline: (keys) => Promise.all(keys.map((key) => client.incr(key))),
    transaction: async (key) =>
      (await client.multi().incr(key).incr(`${key}:transactions`).exec())[0],
    script: (key) => client.eval(SCRIPT, { keys: [key] }),
  });
}

/** Each round adds a job to a queue in every third of the slots, and waits until all complete. */
function ofBullmq(name, connect) {
  const [runs, completions] = [new Arrivals(), new Arrivals()];
  const queues = TAGS.map((prefix) => {
    const options = () => ({ prefix, connection: strict(name, connect()) });
    // A slow machine must not make a job look stalled.
    const worker = new Worker(name, async (job) => runs.add(job.name), {
      ...options(),
      lockDuration: 600_000,
    });
    strict(name, worker).on("completed", (job) => completions.add(job.name));
    return strict(name, new Queue(name, options()));
  });
  return {
    async round(number) {
      await Promise.all(queues.map((queue, at) => queue.add(`${at}-${number}`, {})));
      for (const at of queues.keys()) await completions.until(`${at}-${number}`);
    },
    async verify(rounds) {
      runs.assertEachOnce();
      completions.assertEachOnce();
      for (const queue of queues) assert.equal(await queue.getCompletedCount(), rounds);
    },
  };
}

/**
 * Each round publishes in every third of the slots, on a channel and in a transaction. One
 * subscriber must get all of that in order, and must not be disconnected.
 */
async function orderedMessages(name) {
  const [publisher, subscriber] = [0, 1].map(() => strict(name, new Redis(ordinary)));
  const [sent, received, arrivals] = [[], [], new Arrivals()];
  subscriber.on("close", () => fail(name, new Error("the subscriber was disconnected")));
  subscriber.on("pmessage", (_pattern, _channel, text) => {
    received.push(text);
    arrivals.add(text);
  });
  await subscriber.psubscribe(`${name}:*`);
  const next = () => sent[sent.push(String(sent.length)) - 1];
  return {
    async round() {
      for (const tag of TAGS) {
        await publisher.publish(`${name}:${tag}`, next());
        const transaction = publisher.multi().incr(`${tag}${name}`);
        unwrap(await transaction.publish(`${name}:all`, next()).exec());
      }
    },
    async verify() {
      await arrivals.until(sent.at(-1));
      assert.deepEqual(received, sent);
    },
  };
}

/** A subscriber follows its shard channels to their groups, and gets no message twice. */
async function shardChannels(name) {
  const client = strict(name, new Redis.Cluster([seed], { shardedSubscribers: true }));
  const [channels, arrivals] = [TAGS.map((tag) => `${tag}${name}`), new Arrivals()];
  client.on("smessage", (_channel, text) => arrivals.add(text));
  for (const channel of channels) await client.ssubscribe(channel);
  let sent = 0;
  return {
    async round() {
      for (const channel of channels) {
        // Its MOVED makes ioredis look for new owners. Messages are lost until it has found them.
        for (let text; !arrivals.counts.has(text); await sleep(ROUND_PAUSE_MS)) {
          await client.get(channel);
          await client.spublish(channel, (text = String(sent++)));
        }
      }
    },
    verify: () => arrivals.assertEachOnce(),
  };
}

const CLIENTS = {
  ioredis: (name) => ofIoredis(name, new Redis(ordinary)),
  "ioredis-cluster": (name) => ofIoredis(name, new Redis.Cluster([seed])),
  "node-redis": (name) => ofNodeRedis(name, createClient({ socket: ordinary })),
  "node-redis-cluster": (name) =>
    ofNodeRedis(name, createCluster({ rootNodes: [{ socket: seed }] })),
  bullmq: (name) => ofBullmq(name, () => new Redis({ ...ordinary, maxRetriesPerRequest: null })),
  "bullmq-cluster": (name) => ofBullmq(name, () => new Redis.Cluster([seed])),
  messages: orderedMessages,
  "shard-channels": shardChannels,
};

async function work(name, connect) {
  const client = await connect(name);
  let [rounds, done] = [0, undefined];
  for (let stage; (stage = fs.readFileSync(process.env.STAGE_FILE, "utf8")) !== "end"; ) {
    await client.round(rounds++);
    if (done !== stage) console.log(`done ${name} ${(done = stage)}`);
    await sleep(ROUND_PAUSE_MS);
  }
  await client.verify(rounds);
  console.log(`${name}: ${rounds} rounds, no errors`);
}

const all = Object.entries(CLIENTS).map(([name, connect]) =>
  work(name, connect).catch((error) => fail(name, error)),
);
Promise.all(all).then(() => process.exit(0));
