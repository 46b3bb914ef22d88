// Redis OM for Node: searches of each type of field, in hashes and in JSON. It sends no DIALECT.

const { Repository, Schema } = require('redis-om');
const { connect, repeat, same } = require('./rounds');

const FIELDS = {
  name: { type: 'string' },
  about: { type: 'text' },
  skills: { type: 'string[]' },
  age: { type: 'number', sortable: true },
  round: { type: 'number' },
  isActive: { type: 'boolean' },
  joined: { type: 'date' },
  home: { type: 'point' },
};
const BERLIN = { longitude: 13.4, latitude: 52.5 };
const LISBON = { longitude: -9.1, latitude: 38.7 };
const PEOPLE = [
  { name: 'Ann-Marie B.', about: 'She walks her small dogs', skills: ['c++', 'go'], age: 31, isActive: true, home: BERLIN },
  { name: 'Carl', about: 'His dog is small', skills: ['go'], age: 45, isActive: false, home: LISBON },
];
const [ANN, CARL] = PEOPLE.map((it) => it.name);

async function newRepositories(clients, dataStructure) {
  const schema = new Schema(`js-${dataStructure}`, FIELDS, { dataStructure });
  // createIndex() drops the index first, and accepts only the error of older servers if there is none. It fails on Redis 8.8 too.
  await clients[0].ft.create(schema.indexName, { name: 'TAG' }, { PREFIX: schema.indexName });
  const repositories = clients.map((client) => new Repository(schema, client));
  await repositories[0].createIndex();
  return repositories;
}

async function searches([writer, reader], round) {
  const where = (field) => reader.search().where('round').eq(round).and(field);
  const names = async (search) => (await search.sortDescending('age').return.all()).map((it) => it.name);
  for (const [at, person] of PEOPLE.entries()) await writer.save(`${round}-${at}`, { ...person, round, joined: new Date(2020 + at, 0) });
  same(await names(where('name').eq(ANN)), [ANN]);
  same(await names(where('about').matches('dog')), [CARL, ANN]);
  same(await names(where('about').matches('small walking')), [ANN]);
  same(await names(where('about').matches('wal*')), [ANN]);
  same(await names(where('about').matchesExactly('small dogs')), [ANN]);
  same(await names(where('about').matches('wolks', { fuzzyMatching: true })), [ANN]);
  same(await names(where('about').not.matches('walk')), [CARL]);
  same(await names(where('skills').contains('c++')), [ANN]);
  same(await names(where('age').between(40, 50)), [CARL]);
  same(await names(where('isActive').true()), [ANN]);
  same(await names(where('joined').after(new Date(2020, 5))), [CARL]);
  same(await names(where('home').inRadius((circle) => circle.origin(BERLIN).radius(50).kilometers)), [ANN]);
  await writer.remove(`${round}-0`);
  same(await reader.search().return.count(), round);
}

async function main() {
  const clients = await connect();
  const both = [await newRepositories(clients, 'HASH'), await newRepositories(clients, 'JSON')];
  await repeat('Redis OM for Node: searches of hashes and JSON work', ...both.map((it) => searches.bind(null, it)));
}

main();
