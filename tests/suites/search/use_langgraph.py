"""LangGraph: checkpoints of a graph that is interrupted on one node and resumed on another, and the store."""

import operator
from typing import Annotated, TypedDict

from langgraph.checkpoint.redis import RedisSaver
from langgraph.checkpoint.redis.shallow import ShallowRedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import RedisStore
from langgraph.types import Command, interrupt
from redis import Redis

from embedding import DIMENSIONS, embed
from rounds import READER, WRITER, repeat, same


class State(TypedDict):
    steps: Annotated[list[str], operator.add]


def new_graph(saver):
    saver.setup()
    builder = StateGraph(State)
    builder.add_node("draft", lambda _: {"steps": ["draft"]})
    builder.add_node("review", lambda _: {"steps": [interrupt("Is it good?")]})
    builder.add_edge(START, "draft").add_edge("draft", "review")
    return builder.compile(checkpointer=saver)


def new_store(url: str) -> RedisStore:
    index = {"dims": DIMENSIONS, "embed": lambda texts: [embed(text) for text in texts], "fields": ["text"]}
    store = RedisStore(Redis.from_url(url), index=index)
    store.setup()
    return store


GRAPHS = [new_graph(RedisSaver(url)) for url in (WRITER, READER)]
SHALLOW_GRAPHS = [new_graph(ShallowRedisSaver(url)) for url in (WRITER, READER)]
STORES = [new_store(url) for url in (WRITER, READER)]


def thread(name: str) -> dict:
    return {"configurable": {"thread_id": name}}


def interrupt_and_resume(graphs: list, name: str) -> None:
    first, second = graphs
    same(first.invoke({"steps": [name]}, thread(name))["__interrupt__"][0].value, "Is it good?")
    same(second.get_state(thread(name)).next, ("review",))
    same(second.invoke(Command(resume="good"), thread(name)), {"steps": [name, "draft", "good"]})


def checkpoints(number: int) -> None:
    writer, reader = GRAPHS
    interrupt_and_resume(GRAPHS, f"thread-{number}")
    for name in ("thread-1", f"thread-{number}"):
        history = [state.values["steps"] for state in writer.get_state_history(thread(name))]
        same(history, [[name, "draft", "good"], [name, "draft"], [name], []])
    if number > 2:
        writer.checkpointer.delete_thread(f"thread-{number - 1}")
        same(list(reader.get_state_history(thread(f"thread-{number - 1}"))), [])
    interrupt_and_resume(SHALLOW_GRAPHS, f"shallow-{number}")


def store(number: int) -> None:
    writer, reader = STORES
    user = ("memories", f"user{number}")
    writer.put(user, "food", {"text": "likes green apples", "topic": "taste"})
    writer.put(user, "pet", {"text": "has a small dog", "topic": "home"})
    writer.put(user, "food", {"text": "likes hot pizza", "topic": "taste"})
    for namespace in (("memories", "user1"), user):
        same(reader.get(namespace, "food").value["text"], "likes hot pizza")
    same([item.key for item in reader.search(user, query="small dog", limit=1)], ["pet"])
    same([item.key for item in reader.search(user, filter={"topic": "taste"})], ["food"])
    writer.delete(user, "pet")
    same([item.key for item in reader.search(user, query="small dog")], ["food"])
    same(reader.list_namespaces(prefix=user), [user])


repeat("LangGraph: checkpoints, interrupts and the store work", checkpoints, store)
