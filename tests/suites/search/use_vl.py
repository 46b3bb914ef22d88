"""RedisVL: indexes of hashes and of JSON, the semantic cache, the semantic router and message histories."""

from redisvl.extensions.cache.llm import SemanticCache
from redisvl.extensions.message_history import MessageHistory, SemanticMessageHistory
from redisvl.extensions.router import Route, SemanticRouter
from redisvl.index import SearchIndex
from redisvl.query import AggregateHybridQuery, CountQuery, FilterQuery, HybridQuery, TextQuery, VectorQuery, VectorRangeQuery
from redisvl.query.filter import Geo, GeoRadius, Num, Tag, Text
from redisvl.redis.utils import array_to_buffer
from redisvl.utils.vectorize import CustomVectorizer

from embedding import DIMENSIONS, embed
from rounds import READER, WRITER, repeat, same

VECTORIZER = CustomVectorizer(embed)
BERLIN, PARIS = "13.4,52.5", "2.35,48.85"
PRODUCTS = [
    {"name": "shoes", "about": "red running shoes", "kind": "foot-wear", "price": 80, "place": BERLIN},
    {"name": "boots", "about": "red leather boots", "kind": "foot-wear", "price": 150, "place": PARIS},
    {"name": "jacket", "about": "warm winter jacket", "kind": "clothes", "price": 200, "place": BERLIN},
    {"name": "kettle", "about": "steel water kettle", "kind": "kitchen", "price": 30, "place": PARIS},
]


class Shop:
    """An index that gets all products again in each round."""

    def __init__(self, storage: str, algorithm: str) -> None:
        types = {"name": "tag", "about": "text", "kind": "tag", "price": "numeric", "place": "geo", "round": "numeric"}
        vector = {"dims": DIMENSIONS, "algorithm": algorithm, "distance_metric": "cosine", "datatype": "float32"}
        fields = [{"name": name, "type": kind} for name, kind in types.items()] + [{"name": "vector", "type": "vector", "attrs": vector}]
        schema = {"index": {"name": f"vl-{storage}", "prefix": f"vl-{storage}", "storage_type": storage}, "fields": fields}
        self.writer, self.reader = (SearchIndex.from_dict(schema, redis_url=url) for url in (WRITER, READER))
        self.encode = list if storage == "json" else lambda vector: array_to_buffer(vector, "float32")
        self.writer.create()

    def names(self, query) -> list[str]:
        return [row["name"] for row in self.reader.query(query)]

    def __call__(self, number: int) -> None:
        keys = self.writer.load([product | {"round": number, "vector": self.encode(embed(product["about"]))} for product in PRODUCTS])
        self.filter(Num("round") == number)
        self.rank(Num("round") == number)
        self.writer.drop_keys(keys[-1])
        # No key of an earlier round is lost, found twice or back from deletion.
        same(self.reader.query(CountQuery(Num("price") > 0)), number * (len(PRODUCTS) - 1))
        pages = self.reader.paginate(FilterQuery(Tag("name") == "boots", ["round"], sort_by="round"), page_size=25)
        same([int(row["round"]) for page in pages for row in page], list(range(1, number + 1)))

    def filter(self, new) -> None:
        for condition, expected in [
            (Tag("kind") == "foot-wear", ["shoes", "boots"]),
            (Tag("kind") != "foot-wear", ["kettle", "jacket"]),
            (Num("price").between(80, 150), ["shoes", "boots"]),
            ((Text("about") % "runs") | (Text("about") % "wint*"), ["shoes", "jacket"]),
            (Geo("place") == GeoRadius(2.3, 48.8, 20, "km"), ["kettle", "boots"]),
        ]:
            same(self.names(FilterQuery(new & condition, ["name"], sort_by="price")), expected)

    def rank(self, new) -> None:
        vector, options = embed("red shoes"), {"filter_expression": new, "return_fields": ["name"]}
        rows = self.reader.query(VectorQuery(vector, "vector", num_results=2, **options))
        same([row["name"] for row in rows], ["shoes", "boots"])
        distance = 1 - sum(a * b for a, b in zip(vector, embed("red running shoes"), strict=True))
        assert abs(float(rows[0]["vector_distance"]) - distance) < 1e-5, rows
        same(self.names(VectorRangeQuery(vector, "vector", distance_threshold=distance + 0.01, **options)), ["shoes"])
        same(self.names(TextQuery("red boots", "about", **options)), ["boots", "shoes"])
        # The words find only the jacket, and the vector is nearest to the shoes.
        both = ("winter jacket", "about", vector, "vector")
        same(self.names(AggregateHybridQuery(*both, alpha=1, **options))[:2], ["shoes", "boots"])
        same(self.names(AggregateHybridQuery(*both, alpha=0, **options))[0], "jacket")
        same(self.names(HybridQuery(*both, combination_method="LINEAR", linear_alpha=0.9, **options))[:3], ["jacket", "shoes", "boots"])
        same(self.names(HybridQuery("running", "about", vector, "vector", combination_method="RRF", **options))[0], "shoes")


def on_both_nodes(kind, name: str, **options) -> list:
    return [kind(name, redis_url=url, **options) for url in (WRITER, READER)]


CACHES = on_both_nodes(
    SemanticCache, "vl-cache", vectorizer=VECTORIZER, distance_threshold=0.2, ttl=3600, filterable_fields=[{"name": "user", "type": "tag"}]
)
HISTORIES = on_both_nodes(MessageHistory, "vl-history")
SEMANTIC_HISTORIES = on_both_nodes(SemanticMessageHistory, "vl-memory", vectorizer=VECTORIZER, distance_threshold=0.5)


def cache(number: int) -> None:
    writer, reader = CACHES

    def answers(question: str, user: int) -> list[str]:
        return [hit["response"] for hit in reader.check(question, filter_expression=Tag("user") == f"user-{user}")]

    same(answers("What is the capital of France?", number), [])
    writer.store("What is the capital of France?", f"Paris {number}", filters={"user": f"user-{number}"})
    key = writer.store("How tall are giraffes?", "Five metres", filters={"user": f"user-{number}"})
    for user in (1, number):
        same(answers("Please, what is the capital of France?", user), [f"Paris {user}"])
    same(answers("How tall are giraffes?", number), ["Five metres"])
    writer.drop(keys=[key])
    same(answers("How tall are giraffes?", number), [])


def router(_: int) -> None:
    """Its index is created and dropped in each round."""
    routes = [
        Route(name="weather", references=["will it rain today", "is the sun shining"], distance_threshold=0.5),
        Route(name="sport", references=["who won the football match"], distance_threshold=0.5),
    ]
    writer = SemanticRouter(name="vl-router", routes=routes, vectorizer=VECTORIZER, redis_url=WRITER)
    same([writer(text).name for text in ("will it rain", "who won the match", "bake some bread")], ["weather", "sport", None])
    writer.add_route_references("sport", ["tennis results"])
    same(writer("latest tennis results").name, "sport")
    writer.delete()


def histories(number: int) -> None:
    session, texts = f"session-{number}", ["my dog likes bones", "good to know", "tomorrow brings snow"]
    for writer, reader in (HISTORIES, SEMANTIC_HISTORIES):
        for text in texts:
            writer.add_message({"role": "user", "content": text}, session_tag=session)
        same(reader.get_recent(top_k=2, as_text=True, session_tag=session), texts[1:])
        same(reader.get_recent(as_text=True, session_tag="session-1"), texts)
    same(SEMANTIC_HISTORIES[1].get_relevant("my dog likes walks", as_text=True, session_tag=session), texts[:1])


repeat("RedisVL: queries, the cache, the router and histories work", Shop("hash", "hnsw"), Shop("json", "flat"), cache, router, histories)
