// The ioredis client of test_leader_failures.py, which describes its arguments and output.

const { randomUUID } = require("node:crypto");
const { setTimeout: sleep } = require("node:timers/promises");
const Redis = require("ioredis");

const [host, port, name] = process.argv.slice(2);
// Limits the load. With twenty writers, some write is still in flight at most times.
const INTERVAL_MS = 20;
const SCRIPT = "return {redis.call('INCR', KEYS[1]), redis.call('INCR', KEYS[1])}";
let isStopping = false;

async function increment(batch, key, count) {
  for (let i = 0; i < count; i++) batch.incr(key);
  return (await batch.exec()).map(([error, value]) => {
    if (error) throw error;
    return value;
  });
}

const CALLS = {
  incr: async (client, key) => [await client.incr(key)],
  pipeline: (client, key) => increment(client.pipeline(), key, 20),
  transaction: (client, key) => increment(client.multi(), key, 3),
  script: (client, key) => client.eval(SCRIPT, 1, key),
  async push(client) {
    const job = randomUUID();
    await client.rpush("jobs", job);
    return [job];
  },
  async pop(client) {
    const [source, job] = await client.blpop(`${name}:stop`, "jobs", 0);
    if (source === "jobs") return [job];
    isStopping = true;
    return [];
  },
};

async function repeat(kind) {
  const client = new Redis(Number(port), host, {
    retryStrategy: null,
    maxRetriesPerRequest: 0,
    autoResendUnfulfilledCommands: false,
  });
  client.on("error", (error) => fail(kind, error));
  while (!isStopping) {
    const began = performance.now();
    const values = await CALLS[kind](client, `${name}:${kind}`);
    console.log(JSON.stringify([kind, (performance.now() - began) / 1000, values]));
    if (kind !== "pop") await sleep(INTERVAL_MS);
  }
  await client.quit();
}

function fail(kind, error) {
  console.error(`${kind}: ${error}`);
  process.exit(1);
}

for (const kind of Object.keys(CALLS)) repeat(kind).catch((error) => fail(kind, error));
