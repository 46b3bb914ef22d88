// ioredis, node-redis and Socket.IO on the cluster at the given port. To have a key's slot moved, it prints the key and waits for a line.
'use strict';
const assert = require('node:assert');
const { once } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');
const { createAdapter } = require('@socket.io/redis-adapter');
const { Cluster } = require('ioredis');
const { createCluster } = require('redis');
const { Server } = require('socket.io');

const seed = { host: '127.0.0.1', port: Number(process.argv[2]) };

async function ioredis(options) {
    const client = new Cluster([seed], { slotsRefreshTimeout: 60_000, ...options });
    await once(client, 'ready');
    return client;
}

async function move(key) {
    console.log(key);
    await once(process.stdin, 'data');
}

async function noUpdateIsLostWithAnOldMap() {
    const [client, other] = [await ioredis(), await ioredis()];
    await move('balance');
    await other.set('balance', 100);
    await client.watch('balance');
    const seen = await client.get('balance');
    await other.incrby('balance', 50);
    assert.equal(await client.multi().set('balance', seen - 10).exec(), null);
}

async function shardSubscribersFollowTheirSlot() {
    const [publisher, first] = [await ioredis(), await ioredis({ shardedSubscribers: true })];
    const second = createCluster({ rootNodes: [{ socket: seed }] });
    await second.connect();
    const heard = [[], []];
    first.on('smessage', (_, text) => heard[0].push(text));
    await first.ssubscribe('chat');
    await second.sSubscribe('chat', (text) => heard[1].push(text));
    await move('chat');
    for (let number = 0; heard.some((texts) => texts.length < 3); number++) {
        await publisher.spublish('chat', number);
        await sleep(20);
    }
    for (const texts of heard) assert.equal(new Set(texts).size, texts.length);
}

async function socketIoCountsItsServers() {
    const serve = async () => new Server({ adapter: createAdapter(await ioredis(), await ioredis(), { requestsTimeout: 30_000 }) });
    const [asker, answerer] = [await serve(), await serve()];
    answerer.on('question', (answer) => answer('here'));
    while (await asker.of('/').adapter.serverCount() < 2) await sleep(20);
    assert.deepEqual(await asker.serverSideEmitWithAck('question'), ['here']);
}

async function main() {
    await noUpdateIsLostWithAnOldMap();
    await shardSubscribersFollowTheirSlot();
    await socketIoCountsItsServers();
}

main().then(() => process.exit(0), (error) => { console.error(error); process.exit(1); });
