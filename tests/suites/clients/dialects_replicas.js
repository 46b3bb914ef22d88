// node-redis with reads from replicas, while the leader is killed. It waits for ever for a dead node that it is offered.
// The arguments are those of dialects.py.
const assert = require("node:assert");
const fs = require("node:fs");
const net = require("node:net");
const { setTimeout: sleep } = require("node:timers/promises");
const { createCluster, createSentinel } = require("redis");

const [kind, list, ready, killed] = process.argv.slice(2);
const ports = list.split(",").map(Number);
const host = "127.0.0.1";

// A client that knows these ports at first.
const connect = async (known) => {
  const client =
    kind === "cluster"
      ? createCluster({ rootNodes: known.map((port) => ({ socket: { host, port } })), useReplicas: true })
      : createSentinel({ name: "mymaster", sentinelRootNodes: known.map((port) => ({ host, port })), replicaPoolSize: 1 });
  client.on("error", () => {});
  await client.connect();
  return client;
};

// Enough reads to reach every node that the client uses.
const read = async (client) => {
  for (let nth = 0; nth < 20; nth++) assert.equal(await client.get("read"), "everywhere");
};

const listens = (port) =>
  new Promise((answer) => {
    const socket = net.connect(port, host);
    socket.on("connect", () => answer(Boolean(socket.destroy())));
    socket.on("error", () => answer(false));
  });

(async () => {
  const running = await connect(ports);
  await running.set("read", "everywhere");
  await read(running);
  fs.writeFileSync(ready, "");
  while (!fs.existsSync(killed)) await sleep(10);
  let asked = 0;
  for (const port of ports) {
    if (!(await listens(port))) continue;
    await read(await connect([port]));
    asked += 1;
  }
  assert.equal(asked, 2);
  if (kind === "sentinel") await read(running);
  console.log(`node-redis, ${kind}: reads from replicas through each node that is left`);
  process.exit(0);
})().catch((error) => {
  console.error(error);
  process.exit(1);
});
