"""Redis OM: models in hashes and in JSON, with their migration, queries, updates and deletions."""

import os
import struct

from redis import Redis

from embedding import DIMENSIONS, embed
from rounds import READER, WRITER, repeat, same

# The import reads it.
os.environ["REDIS_OM_URL"] = WRITER

from redis_om import EmbeddedJsonModel, Field, HashModel, JsonModel, KNNExpression, Migrator, VectorFieldOptions

VECTOR = VectorFieldOptions.flat(VectorFieldOptions.TYPE.FLOAT32, DIMENSIONS, VectorFieldOptions.DISTANCE_METRIC.COSINE)


class Customer(HashModel, index=True):
    name: str = Field(index=True)
    age: int = Field(index=True, sortable=True)
    about: str = Field(index=True, full_text_search=True)
    round: int = Field(index=True)


class Address(EmbeddedJsonModel, index=True):
    city: str = Field(index=True)


class Shop(JsonModel, index=True):
    name: str = Field(index=True)
    address: Address
    goods: list[str] = Field(index=True)
    round: int = Field(index=True)
    vector: list[float] = Field(vector_options=VECTOR)
    distance: float | None = None

    class Meta:
        database = Redis.from_url(READER, decode_responses=True)


def names(models: list) -> list[str]:
    return [model.name for model in models]


def hashes(number: int) -> None:
    for name, age, about in [("Ann", 30, "likes running"), ("Bob", 45, "cooks soup"), ("Cy-Lee", 20, "runs and cooks")]:
        Customer(name=name, age=age, about=about, round=number).save()

    def find(condition) -> list[str]:
        return names(Customer.find((Customer.round == number) & condition).sort_by("age").all())

    same(find(Customer.age >= 30), ["Ann", "Bob"])
    same(find(Customer.about % "run"), ["Cy-Lee", "Ann"])
    same(find((Customer.name == "Cy-Lee") | (Customer.age > 40)), ["Cy-Lee", "Bob"])
    same(find(~(Customer.name == "Ann")), ["Cy-Lee", "Bob"])
    Customer.find(Customer.round == number, Customer.name == "Ann").first().update(age=50)
    same(find(Customer.age >= 30), ["Bob", "Ann"])
    Customer.find(Customer.name == "Bob").delete()
    same(Customer.find().count(), 2 * number)


def documents(number: int) -> None:
    for name, city, goods in [("bakery", "Paris", ["bread", "cake"]), ("cafe", "Rome", ["cake", "tea"]), ("garage", "Rome", ["tyres"])]:
        Shop(name=name, address=Address(city=city), goods=goods, round=number, vector=embed(" ".join(goods))).save()
    new = Shop.round == number
    same(sorted(names(Shop.find(new, Shop.address.city == "Rome").all())), ["cafe", "garage"])
    same(sorted(names(Shop.find(new, Shop.goods << ["cake"]).all())), ["bakery", "cafe"])
    wanted = struct.pack(f"<{DIMENSIONS}f", *embed("tea and cake"))
    nearest = KNNExpression(k=2, vector_field=Shop.vector, score_field=Shop.distance, reference_vector=wanted)
    same(names(Shop.find(new, knn=nearest).all()), ["cafe", "bakery"])
    Shop.find(new, Shop.name == "garage").first().update(address__city="Paris")
    same(Shop.find(Shop.address.city == "Paris").count(), 2 * number)


Migrator().run()
repeat("Redis OM: hash and JSON models work", hashes, documents)
