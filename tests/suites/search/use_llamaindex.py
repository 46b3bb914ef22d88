"""LlamaIndex: an index in its Redis vector store, with filters and deletions."""

from llama_index.core import VectorStoreIndex
from llama_index.core.embeddings import MockEmbedding
from llama_index.core.schema import NodeRelationship, RelatedNodeInfo, TextNode
from llama_index.core.vector_stores import MetadataFilter, MetadataFilters
from llama_index.vector_stores.redis import RedisVectorStore
from redisvl.schema import IndexSchema

from embedding import DIMENSIONS, embed
from rounds import READER, WRITER, repeat, same


class Words(MockEmbedding):
    def _get_query_embedding(self, query: str) -> list[float]:
        return embed(query)

    def _get_text_embedding(self, text: str) -> list[float]:
        return embed(text)


def new_index(url: str) -> VectorStoreIndex:
    types = {"id": "tag", "doc_id": "tag", "text": "text", "topic": "tag", "round": "numeric"}
    fields = [{"name": name, "type": kind} for name, kind in types.items()]
    fields.append({"name": "vector", "type": "vector", "attrs": {"dims": DIMENSIONS, "algorithm": "hnsw"}})
    schema = IndexSchema.from_dict({"index": {"name": "llama", "prefix": "llama/vector", "key_separator": "_"}, "fields": fields})
    return VectorStoreIndex.from_vector_store(RedisVectorStore(schema, redis_url=url), Words(DIMENSIONS))


TEXTS = {"cats chase small mice": "animals", "dogs chase cats": "animals", "rockets reach orbit": "space"}
WRITING, READING = new_index(WRITER), new_index(READER)


def retrieve(count: int, **conditions: str | int) -> list[str]:
    filters = MetadataFilters(filters=[MetadataFilter(key=key, value=value) for key, value in conditions.items()])
    return [node.text for node in READING.as_retriever(similarity_top_k=count, filters=filters).retrieve("cats and mice")]


def vector_store(number: int) -> None:
    mice, dogs, rockets = TEXTS
    nodes = [
        TextNode(
            text=text,
            metadata={"topic": topic, "round": number},
            excluded_embed_metadata_keys=["topic", "round"],
            relationships={NodeRelationship.SOURCE: RelatedNodeInfo(node_id=f"{topic}-{number}")},
        )
        for text, topic in TEXTS.items()
    ]
    WRITING.insert_nodes(nodes)
    same(retrieve(2, round=number), [mice, dogs])
    same(retrieve(2, round=number, topic="space"), [rockets])
    WRITING.delete_ref_doc(f"animals-{number}")
    same(retrieve(3, round=number), [rockets])
    same(retrieve(number + 1, topic="space"), [rockets] * number)


repeat("LlamaIndex: retrieval, filters and deletion work", vector_store)
