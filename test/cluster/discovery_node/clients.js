// ioredis, node-redis and valkey-glide in Cluster and Sentinel mode. ../README.md describes the
// rounds and stages.
"use strict";
const fs = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const glide = require("@valkey/valkey-glide");
const Redis = require("ioredis");
const { createCluster, createSentinel } = require("redis");

const password = process.env.STORE_PASSWORD;
const addresses = (name) =>
  process.env[name].split(" ").map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const [nodes, sentinels] = [addresses("CLUSTER_PORTS"), addresses("SENTINEL_PORTS")];
const SCRIPT = "return redis.call('GET', KEYS[1])";

// The libraries report lost connections as events, and reconnect by themselves.
const quiet = (client) => client.on("error", () => {});

function ofIoredis(client, reader, publish) {
  client.defineCommand("read", { numberOfKeys: 1, lua: SCRIPT });
  return {
    call: (_key, args) => client.call(...args),
    async transaction(key, value) {
      const [error, reply] = (await client.multi().set(key, value).get(key).exec())[1];
      if (error) throw error;
      return reply;
    },
    read: (key) => reader.get(key),
    script: (key) => client.read(key),
    publish,
  };
}

function ofNodeRedis(client, reader) {
  return {
    transaction: async (key, value) => (await client.multi().set(key, value).get(key).exec())[1],
    read: (key) => reader.get(key),
    script: (key) => client.eval(SCRIPT, { keys: [key] }),
  };
}

/** Each connects, subscribes `onMessage` to the channel `name`, and returns its operations. */
const CLIENTS = {
  async "ioredis-cluster"(name, onMessage) {
    const connect = (more) =>
      quiet(new Redis.Cluster(nodes, { redisOptions: { password }, ...more }));
    const [client, listener] = [connect(), connect({ shardedSubscribers: true })];
    listener.on("smessage", (_channel, text) => onMessage(text));
    await listener.ssubscribe(name);
    const reader = connect({ scaleReads: "slave" });
    return ofIoredis(client, reader, (text) => client.spublish(name, text));
  },

  async "ioredis-sentinel"(name, onMessage) {
    const connect = (more) => quiet(new Redis({ sentinels, name: "mymaster", password, ...more }));
    const [client, listener] = [connect({ failoverDetector: true }), connect()];
    listener.on("message", (_channel, text) => onMessage(text));
    await listener.subscribe(name);
    const reader = connect({ role: nodes.length > 1 ? "slave" : "master" });
    return ofIoredis(client, reader, (text) => client.publish(name, text));
  },

  async "node-redis-cluster"(name, onMessage) {
    const rootNodes = nodes.map((socket) => ({ socket }));
    const connect = (more) =>
      quiet(createCluster({ rootNodes, defaults: { password }, ...more })).connect();
    const client = await connect();
    await client.sSubscribe(name, onMessage);
    return {
      ...ofNodeRedis(client, await connect({ useReplicas: true })),
      call: (key, args) => client.sendCommand(key, false, args),
      publish: (text) => client.sPublish(name, text),
    };
  },

  async "node-redis-sentinel"(name, onMessage) {
    const options = { name: "mymaster", sentinelRootNodes: sentinels };
    const connect = (more) =>
      quiet(createSentinel({ ...options, nodeClientOptions: { password }, ...more })).connect();
    const client = await connect();
    await client.subscribe(name, onMessage);
    return {
      ...ofNodeRedis(client, await connect({ replicaPoolSize: nodes.length > 1 ? 1 : 0 })),
      call: (_key, args) => client.sendCommand(false, args),
      publish: (text) => client.publish(name, text),
    };
  },

  async "glide-cluster"(name, onMessage) {
    glide.Logger.setLoggerConfig("off");
    // Its default timeouts of 250 ms and 2 s are too short for a loaded test machine.
    const timeouts = { requestTimeout: 5000, advancedConfiguration: { connectionTimeout: 10000 } };
    const options = { addresses: nodes, credentials: { password }, ...timeouts };
    const connect = (more) => glide.GlideClusterClient.createClient({ ...options, ...more });
    const { Sharded } = glide.GlideClusterClientConfiguration.PubSubChannelModes;
    const channelsAndPatterns = { [Sharded]: new Set([name]) };
    const callback = ({ message }) => onMessage(message);
    const client = await connect({ pubsubSubscriptions: { channelsAndPatterns, callback } });
    const reader = await connect({ readFrom: "preferReplica" });
    const script = new glide.Script(SCRIPT);
    const batch = (key, value) => new glide.ClusterBatch(true).set(key, value).get(key);
    return {
      call: (_key, args) => client.customCommand(args),
      transaction: async (key, value) => (await client.exec(batch(key, value), true))[1],
      read: (key) => reader.get(key),
      script: (key) => client.invokeScript(script, { keys: [key] }),
      publish: (text) => client.publish(text, name, true),
    };
  },
};

function fail(name, why) {
  console.log(`wrong ${name}: ${why}`);
  process.exit(1);
}

async function work(name, connect) {
  const expect = (what, found, expected) =>
    found === expected || fail(name, `${what} is ${found}, not ${expected}`);
  let [acknowledged, received, done] = [0, 0, undefined];
  const client = await connect(name, (text) => (received = Number(text)));
  const errors = {};
  for (let stage; (stage = fs.readFileSync(process.env.STAGE_FILE, "utf8")) !== "end"; ) {
    const number = acknowledged + 1;
    const [key, value] = [`${name}:${number}`, String(number)];
    try {
      expect("the counter", await client.call(name, ["ONCE", key, "600", "INCR", name]), number);
      expect("the transaction", await client.transaction(key, value), value);
      acknowledged = number;
      expect("a replica's value", await client.read(key), value);
      expect("the script's value", await client.script(key), value);
      await client.publish(value);
    } catch (error) {
      const text = String(error.message).replace(/\d+/g, "N").slice(0, 100);
      if (!errors[text]) console.log(`error ${name} ${stage}: ${text}`);
      errors[text] = (errors[text] ?? 0) + 1;
    }
    await sleep(50);
    if (received === number && done !== stage) console.log(`done ${name} ${(done = stage)}`);
  }
  for (let number = 1; number <= acknowledged; number++) {
    expect(`key ${number}`, await client.script(`${name}:${number}`), String(number));
  }
  console.log(`${name}: ${acknowledged} rounds, errors: ${JSON.stringify(errors)}`);
}

const all = Object.entries(CLIENTS).map(([name, connect]) =>
  work(name, connect).catch((error) => fail(name, error.stack)),
);
Promise.all(all).then(() => process.exit(0));
