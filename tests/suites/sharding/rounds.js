// A cluster client in rounds, see programs.py: `rounds.js NAME PORT...`. The name is ioredis, node-redis or bullmq.
"use strict";
const assert = require("node:assert");
const { setTimeout: sleep } = require("node:timers/promises");

const [name, ...ports] = process.argv.slice(2);
const nodes = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const LISTS = 16;
const READ = "return redis.call('GET', KEYS[1])";

const keyOf = (number) => `${name}:${number}`;
const listOf = (number) => `{${name}:${number % LISTS}}`;

// The libraries connect again by themselves. Commands that fail tell of it too.
const quiet = (part) => part.on("error", () => {});

function ioredisCluster() {
  const { Cluster } = require("ioredis");
  // Each try at a lost node counts as a redirection, and the default of 16 may end before an election does.
  return quiet(new Cluster(nodes, { maxRedirections: 200, slotsRefreshTimeout: 10000 }));
}

// Each returns the function for one round.
const libraries = {
  async ioredis() {
    const client = ioredisCluster();
    client.defineCommand("read", { numberOfKeys: 1, lua: READ });
    return async (number) => {
      await client.set(keyOf(number), number);
      assert.equal(await client.read(keyOf(number)), number);
      const replies = await client.multi().rpush(listOf(number), number).lindex(listOf(number), -1).exec();
      assert.deepEqual(replies[1], [null, number]);
    };
  },

  async "node-redis"() {
    const client = quiet(require("redis").createCluster({ rootNodes: nodes.map((socket) => ({ socket })) }));
    await client.connect();
    return async (number) => {
      await Promise.all([client.set(keyOf(number), number), client.rPush(listOf(number), number)]);
      assert.equal(await client.eval(READ, { keys: [keyOf(number)] }), number);
    };
  },

  // A round is a job, whose worker writes. Some jobs are delayed, and some fail at first.
  async bullmq() {
    const { Queue, QueueEvents, Worker } = require("bullmq");
    const connection = ioredisCluster();
    const work = async ({ data: { number }, attemptsMade }) => {
      if (number % 4 === 0 && attemptsMade === 0) throw new Error("not yet");
      await connection.set(keyOf(number), number);
      await connection.rpush(listOf(number), number);
      return 2 * number;
    };
    const queues = ["{a}", "{b}", "{c}"].map((tag) => {
      // A job whose delivery was lost in a kill comes again after these times.
      quiet(new Worker(tag, work, { connection, lockDuration: 10000, stalledInterval: 2000, runRetryDelay: 500 }));
      return [quiet(new Queue(tag, { connection })), quiet(new QueueEvents(tag, { connection, lastEventId: "0" }))];
    });
    return async (number) => {
      const [queue, events] = queues[number % queues.length];
      const job = await queue.add("job", { number }, { jobId: `job-${number}`, attempts: 3, delay: number % 5 === 0 ? 20 : 0 });
      assert.equal(await job.waitUntilFinished(events), 2 * number);
    };
  },
};

async function main() {
  const round = await libraries[name]();
  for (let number = 0; ; number++) {
    try {
      await round(String(number));
      console.log(`${number} ok`);
      await sleep(10);
    } catch (error) {
      const text = `${error.constructor.name} ${error.message}`.replaceAll("\n", " ");
      console.log(`${number} ${error instanceof assert.AssertionError ? "wrong" : "error"} ${text}`);
      await sleep(100);
    }
  }
}

main();
