"""LangChain: the vector store, the cache, the semantic cache and the chat history."""

from langchain_core.embeddings import Embeddings
from langchain_core.language_models import FakeListLLM
from langchain_redis import RedisCache, RedisChatMessageHistory, RedisSemanticCache, RedisVectorStore
from redisvl.query.filter import Num, Tag

from embedding import embed
from rounds import READER, WRITER, repeat, same


class Words(Embeddings):
    def embed_query(self, text: str) -> list[float]:
        return embed(text)

    def embed_documents(self, texts: list[str]) -> list[list[float]]:
        return [embed(text) for text in texts]


TEXTS = {"cats chase small mice": "animals", "dogs chase cats": "animals", "rockets reach orbit": "space"}
SCHEMA = [{"name": "topic", "type": "tag"}, {"name": "round", "type": "numeric"}]
STORES = [
    [
        RedisVectorStore(Words(), index_name=f"chain-{storage}", storage_type=storage, metadata_schema=SCHEMA, redis_url=url)
        for url in (WRITER, READER)
    ]
    for storage in ("hash", "json")
]
CACHES = [RedisCache(url, ttl=3600, prefix="chain-exact") for url in (WRITER, READER)]
SEMANTIC_CACHES = [RedisSemanticCache(Words(), url, distance_threshold=0.2, name="chain-similar") for url in (WRITER, READER)]


def contents(documents: list) -> list[str]:
    return [document.page_content for document in documents]


def vector_stores(number: int) -> None:
    mice, dogs, rockets = TEXTS
    new, ids = Num("round") == number, [f"{number}-{at}" for at in range(len(TEXTS))]
    for writer, reader in STORES:
        writer.add_texts(list(TEXTS), [{"topic": topic, "round": number} for topic in TEXTS.values()], keys=ids)
        same(contents(reader.similarity_search("cats and mice", k=2, filter=new)), [mice, dogs])
        same(contents(reader.similarity_search("cats and mice", filter=new & (Tag("topic") == "space"))), [rockets])
        [(document, distance)] = reader.similarity_search_with_score(dogs, k=1, filter=new)
        same((document.page_content, document.metadata["topic"], round(distance, 4)), (dogs, "animals", 0))
        diverse = reader.max_marginal_relevance_search("cats and mice", k=2, lambda_mult=0.1, filter=new)
        same(contents(diverse), [mice, rockets])
        same(contents(reader.get_by_ids(ids[:1])), [mice])
        writer.delete(ids[:1])
        same(contents(reader.similarity_search("cats and mice", k=3 * number)), [dogs] * number + [rockets] * number)


def caches(_: int) -> None:
    for (writer, reader), again in ((CACHES, "What is the capital of France?"), (SEMANTIC_CACHES, "So what is the capital of France?")):
        # The model gives the next of its answers whenever it is really asked.
        model = FakeListLLM(responses=["first", "second", "third"], cache=writer)
        same(model.invoke("What is the capital of France?"), "first")
        model.cache = reader
        same([model.invoke(again), model.invoke("How tall are giraffes?")], ["first", "second"])
        writer.clear()
        same(model.invoke(again), "third")
        writer.clear()


def chat_history(number: int) -> None:
    # With RESP3, the default of redis-py 8, this class fails on a map in the reply to FT.INFO.
    writer, reader = (RedisChatMessageHistory(f"session-{number}", redis_url=url, protocol=2) for url in (WRITER, READER))
    writer.add_user_message("Where do penguins live?")
    writer.add_ai_message("In the south.")
    same([(message.type, message.content) for message in reader.messages], [("human", "Where do penguins live?"), ("ai", "In the south.")])
    same([found["content"] for found in reader.search_messages("penguin")], ["Where do penguins live?"])
    writer.clear()
    same(reader.messages, [])


repeat("LangChain: vector stores, both caches and the chat history work", vector_stores, caches, chat_history)
