// valkey-glide's zone affinity reads from the follower in its zone, and from no other.
"use strict";
const assert = require("node:assert/strict");
const glide = require("@valkey/valkey-glide");

const READS = 100;
const ports = process.env.CLUSTER_PORTS.split(" ").map(Number);

const connect = (more) =>
  glide.GlideClusterClient.createClient({
    addresses: ports.map((port) => ({ host: "127.0.0.1", port })),
    credentials: { password: process.env.STORE_PASSWORD },
    requestTimeout: 30000,
    advancedConfiguration: { connectionTimeout: 30000 },
    ...more,
  });

/** The reads that each follower has answered, by its zone. */
async function followerReads(client) {
  const field = (text, name) => text.match(new RegExp(`^${name}:(.*)`, "m"))[1];
  const followers = Object.values(await client.info({ route: "allNodes" }))
    .filter((text) => field(text, "role") === "slave")
    .map((text) => [field(text, "availability_zone"), Number(field(text, "follower_reads"))]);
  assert.equal(followers.length, ports.length - 1);
  return new Map(followers);
}

async function main() {
  glide.Logger.setLoggerConfig("off");
  const client = await connect();
  await client.set("zoned", "value");
  for (const zone of (await followerReads(client)).keys()) {
    const reader = await connect({ readFrom: "AZAffinity", clientAz: zone });
    const before = await followerReads(client);
    for (let read = 0; read < READS; read++) assert.equal(await reader.get("zoned"), "value");
    for (const [other, total] of await followerReads(client)) {
      const reads = total - before.get(other);
      console.log(`glide in ${zone}: ${other} has answered ${reads} of ${READS} reads`);
      // A follower that is behind passes a read on to the leader.
      assert.equal(reads > 0, other === zone);
    }
    reader.close();
  }
  client.close();
}

main();
