// LangGraph.js: checkpoints of a graph that is interrupted on one node and resumed on another, and the store.
// Its indexes have the names of those of LangGraph for Python, but other schemas. So the two cannot share a server.

const { Annotation, Command, START, StateGraph, interrupt } = require('@langchain/langgraph');
const { RedisSaver } = require('@langchain/langgraph-checkpoint-redis');
const { RedisStore } = require('@langchain/langgraph-checkpoint-redis/store');
const { DIMENSIONS, embeddings } = require('./embedding');
const { URLS, repeat, same } = require('./rounds');

const STATE = Annotation.Root({ steps: Annotation({ reducer: (old, added) => old.concat(added), default: () => [] }) });

async function newGraph(url) {
  return new StateGraph(STATE)
    .addNode('draft', () => ({ steps: ['draft'] }))
    .addNode('review', () => ({ steps: [interrupt('Is it good?')] }))
    .addEdge(START, 'draft')
    .addEdge('draft', 'review')
    .compile({ checkpointer: await RedisSaver.fromUrl(url) });
}

const newStore = (url) => RedisStore.fromConnString(url, { index: { dims: DIMENSIONS, embed: embeddings, fields: ['text'] } });

async function history(graph, thread) {
  const steps = [];
  for await (const state of graph.getStateHistory(thread)) steps.push(state.values.steps);
  // It orders checkpoints by their milliseconds, which may tie.
  return steps.sort((a, b) => b.length - a.length);
}

async function checkpoints([writer, reader], number) {
  const name = `thread-${number}`;
  const thread = { configurable: { thread_id: name } };
  same((await writer.invoke({ steps: [name] }, thread)).__interrupt__[0].value, 'Is it good?');
  same((await reader.getState(thread)).next, ['review']);
  same(await reader.invoke(new Command({ resume: 'good' }), thread), { steps: [name, 'draft', 'good'] });
  same(await history(writer, thread), [[name, 'draft', 'good'], [name, 'draft'], [name], []]);
  await writer.checkpointer.deleteThread(name);
  same(await history(reader, thread), []);
}

async function store([writer, reader], number) {
  const space = [`user${number}s`, 'notes'];
  const keys = async (options) => (await reader.search(space, options)).map((it) => it.key);
  await writer.put(space, 'my-food', { text: 'likes hot soup', stars: 1 });
  await writer.put(space, 'my-food', { text: 'likes green apples', stars: 5 });
  await writer.put(space, 'my-sport', { text: 'plays table tennis', stars: 3 });
  same((await reader.get(space, 'my-food')).value, { text: 'likes green apples', stars: 5 });
  same(await keys({ query: 'tennis', limit: 1 }), ['my-sport']);
  same(await keys({ filter: { stars: 5 } }), ['my-food']);
  await writer.delete(space, 'my-food');
  same(await keys(), ['my-sport']);
}

async function main() {
  const [graphs, stores] = [await Promise.all(URLS.map(newGraph)), await Promise.all(URLS.map(newStore))];
  await repeat('LangGraph.js: checkpoints and the store work', checkpoints.bind(null, graphs), store.bind(null, stores));
}

main();
