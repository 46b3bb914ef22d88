// LangChain.js: both vector stores. They read FT.INFO by position before each write.

const { FluentRedisVectorStore, Num, RedisVectorStore, Tag } = require('@langchain/redis');
const { embeddings } = require('./embedding');
const { connect, repeat, same } = require('./rounds');

const TOPICS = { 'cats chase small mice': 'animals', 'dogs chase cats': 'animals', 'rockets reach orbit': 'space' };
const [MICE, DOGS, ROCKETS] = Object.keys(TOPICS);
const SCHEMA = [
  { name: 'topic', type: 'tag' },
  { name: 'round', type: 'numeric' },
];

const documents = (round) => Object.entries(TOPICS).map(([pageContent, topic]) => ({ pageContent, metadata: { topic, round } }));
const nearest = async (store, count, filter) => (await store.similaritySearch('cats and mice', count, filter)).map((it) => it.pageContent);

async function plainStore(clients, number) {
  const [writer, reader] = clients.map((redisClient) => new RedisVectorStore(embeddings, { redisClient, indexName: 'js-plain' }));
  // It numbers its keys by the count in FT.INFO, so a wrong count overwrites a document.
  for (const [pageContent, topic] of Object.entries(TOPICS)) {
    // It escapes the quotes of its JSON, so its filter finds only words between spaces.
    await writer.addDocuments([{ pageContent, metadata: { note: `about ${topic} mostly`, round: number } }]);
  }
  same(await nearest(reader, 9), [MICE, DOGS, ROCKETS]);
  same(await nearest(reader, 9, ['space']), [ROCKETS]);
  const [[found, distance]] = await reader.similaritySearchWithScore(DOGS, 1);
  same([found.metadata, Math.abs(distance) < 1e-4], [{ note: 'about animals mostly', round: number }, true]);
  await writer.delete({ deleteAll: true });
  same(await reader.checkIndexExists(), false);
}

async function fluentStore(clients, number) {
  const options = { indexName: 'js-fluent', customSchema: SCHEMA };
  const [writer, reader] = clients.map((redisClient) => new FluentRedisVectorStore(embeddings, { redisClient, ...options }));
  const isNew = Num('round').eq(number);
  await writer.addDocuments(documents(number));
  same(await nearest(reader, 2, isNew), [MICE, DOGS]);
  same(await nearest(reader, 2, isNew.and(Tag('topic').eq('space'))), [ROCKETS]);
  same(await nearest(reader, 3 * number, Tag('topic').eq('space')), Array(number).fill(ROCKETS));
}

connect().then((clients) => repeat('LangChain.js: both vector stores work', plainStore.bind(null, clients), fluentStore.bind(null, clients)));
