// The producer and the worker of BullMQ for backlog.py. jobs.py describes the arguments and the output.
'use strict';
const { createHash, randomBytes } = require('node:crypto');
const { Queue, Worker } = require('bullmq');

const [verb, ...numbers] = process.argv.slice(2);
const [port, first, end, size] = numbers.map(Number);
const AT_ONCE = 10;

function fail(error) {
    console.error(error);
    process.exit(1);
}

const checksum = (payload) => createHash('sha1').update(payload).digest('hex');
const connection = { host: '127.0.0.1', port, maxRetriesPerRequest: null };
const queue = new Queue('jobs', { connection, defaultJobOptions: { removeOnComplete: true } }).on('error', fail);

async function fill() {
    for (let next = first; next < end; next += AT_ONCE) {
        const jobs = Array.from({ length: Math.min(AT_ONCE, end - next) }, (_, nth) => {
            const payload = randomBytes(size).toString('base64').slice(0, size);
            return { name: 'job', data: { number: next + nth, payload, sum: checksum(payload) } };
        });
        await queue.addBulk(jobs);
        console.log(jobs.map((job) => job.data.number).join('\n'));
    }
}

async function drain() {
    let isBusy;
    const work = async ({ data }) => {
        isBusy = true;
        if (checksum(data.payload) === data.sum) console.log(String(data.number));
    };
    // The jobs of a killed worker return after about five seconds, instead of a minute.
    const recovery = { lockDuration: 4000, stalledInterval: 1000, maxStalledCount: 100 };
    const worker = new Worker('jobs', work, { connection, concurrency: AT_ONCE, ...recovery });
    worker.on('error', (error) => console.error(error.message));
    do {
        isBusy = false;
        await new Promise((resolve) => setTimeout(resolve, 200));
    } while (isBusy || (await queue.getJobCountByTypes('waiting', 'active')));
    await worker.close();
}

({ fill, drain })[verb]().then(() => queue.close()).catch(fail);
