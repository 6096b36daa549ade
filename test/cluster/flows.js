// A FlowProducer, a publisher and two subscribers, none of which gets READONLY as its reply. They run until SIGTERM.
"use strict";
const { FlowProducer } = require("bullmq");
const Redis = require("ioredis");
const { attempt, connection, note, sleep, stopping } = require("./common.js");

const PAUSE_MS = 20;

const connect = () => new Redis(connection).on("error", note);

async function repeat(action) {
  while (!stopping()) await Promise.all([attempt(action), sleep(PAUSE_MS)]);
}

async function main() {
  const [flows, publisher, counter] = [new FlowProducer({ connection }), connect(), connect()];
  flows.on("error", note);
  for (const name of ["first", "second"]) {
    const subscriber = connect().on("message", () => attempt(() => counter.incr(`received:${name}`)));
    await subscriber.subscribe("chat");
  }
  const flow = { name: "order", queueName: "orders", children: [{ name: "step", queueName: "steps" }] };
  await Promise.all([repeat(() => flows.add(flow)), repeat(() => publisher.publish("chat", "hello"))]);
  process.exit(0);
}

main();
