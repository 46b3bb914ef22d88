// The frame of each program for Node: use_NAME.js FILE PORT... It behaves as rounds.py does.

const { deepStrictEqual: same } = require('node:assert');
const { existsSync } = require('node:fs');
const { setTimeout: pause } = require('node:timers/promises');
const { createClient } = require('redis');

const [ENOUGH, ...PORTS] = process.argv.slice(2);
// The writer's and the reader's. In a cluster these are two nodes.
const URLS = [PORTS[0], PORTS.at(-1)].map((port) => `redis://127.0.0.1:${port}`);
// Leaves processor time to the servers.
const PAUSE_MS = 50;

// The libraries log some errors instead of throwing them.
console.error = (...words) => {
  console.log(...words);
  process.exit(1);
};

/** The writer's and the reader's client, of the node-redis that the libraries bring. */
function connect() {
  return Promise.all(URLS.map((url) => createClient({ url }).connect()));
}

/** Each part gets the number of the round, from 1 on. The open connections keep the program alive afterwards. */
async function repeat(summary, ...parts) {
  for (let number = 1; ; number++) {
    const isLast = existsSync(ENOUGH);
    for (const part of parts) await part(number);
    if (number === 1) console.log('begun');
    if (isLast) return console.log(`done ${summary} (${number} rounds)`);
    await pause(PAUSE_MS);
  }
}

module.exports = { URLS, connect, repeat, same };
