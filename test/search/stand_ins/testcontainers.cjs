// Replaces testcontainers: every container is the server under test, emptied when it starts.

const { createClient } = require("redis");

const HOST = "127.0.0.1";
const PORT = 6379;

class GenericContainer {
  async start() {
    const client = await createClient({ url: `redis://${HOST}:${PORT}` }).connect();
    await client.flushAll();
    await client.quit();
    return { getHost: () => HOST, getMappedPort: () => PORT, stop: async () => {} };
  }
}

for (const option of ["withExposedPorts", "withWaitStrategy", "withStartupTimeout"]) {
  GenericContainer.prototype[option] = function unchanged() {
    return this;
  };
}

exports.GenericContainer = GenericContainer;
exports.Wait = { forLogMessage: () => null };
