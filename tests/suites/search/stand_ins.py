"""A plugin for pytest: saves results, and replaces what RedisVL's tests would download. their_tests.py sets JOB."""

import sys
from types import SimpleNamespace

import numpy
import pytest

from embedding import embed
from plugin import JOB, pytest_runtest_logfinish, pytest_runtest_logreport, save
from results import LeftOut

__all__ = ["pytest_runtest_logfinish", "pytest_runtest_logreport"]


class DockerCompose:
    """The server runs already."""

    def __init__(self, **_):
        self.start = self.stop = lambda: None

    def get_service_host_and_port(self, *_):
        return "localhost", JOB["port"]


class SentenceTransformer:
    def __init__(self, model, **_):
        self.dimensions = 384 if "MiniLM" in model else 768

    def encode(self, texts, **_):
        return numpy.array([embed(text, self.dimensions) for text in texts])


sys.modules["testcontainers.compose"] = SimpleNamespace(DockerCompose=DockerCompose)
sys.modules["sentence_transformers"] = SimpleNamespace(SentenceTransformer=SentenceTransformer)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    left_out = LeftOut(JOB["library"])
    for item in items:
        if left_out.forbids(item.nodeid):
            save(item.nodeid, "not begun")
    items[:] = [item for item in items if not left_out.forbids(item.nodeid)]
