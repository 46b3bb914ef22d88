// A stand-in for an embedding model: texts are near each other if they share words.

const { createHash } = require('node:crypto');

const DIMENSIONS = 256;
// Each word sets several dimensions, so two words almost never have the same vector.
const DIMENSIONS_PER_WORD = 4;

function embed(text) {
  const vector = Array(DIMENSIONS).fill(0);
  for (const word of text.toLowerCase().match(/\w+/g)) {
    for (const at of createHash('sha256').update(word).digest().subarray(0, DIMENSIONS_PER_WORD)) vector[at] += 1;
  }
  return vector;
}

const embeddings = { embedQuery: async (text) => embed(text), embedDocuments: async (texts) => texts.map(embed) };

module.exports = { DIMENSIONS, embeddings };
