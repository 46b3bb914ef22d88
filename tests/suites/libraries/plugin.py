"""A plugin for pytest: selects tests and saves their results. run.py sets JOB."""

import gc
import inspect
import json
import os
from pathlib import Path

import pytest

from results import LeftOut, Outcome, Result, is_of_modules

JOB = json.loads(os.environ["JOB"])
# Tests get the server through these fixtures. The others test the library alone.
SERVER_FIXTURES = {
    "async_redis",
    "client",
    "create_connection",
    "create_redis",
    "d_client",
    "decoded_r",
    "master_connection_kwargs",
    "master_host",
    "r",
    "r_with_keyspace_notifications",
}

# Setup, call and teardown of the running test.
phases: list[pytest.TestReport] = []


def save(test: str, outcome: Outcome, detail: str = "") -> None:
    Result(test, JOB["protocol"], outcome, detail).save(Path(JOB["out"]))


def uses_server(item: pytest.Function) -> bool:
    # With `request`, a test of redis-py reads the server's address itself.
    connects = "request" in inspect.signature(item.function).parameters
    return connects or not SERVER_FIXTURES.isdisjoint(item.fixturenames)


def needs_modules_in_redis(item: pytest.Function) -> bool:
    """Whether it needs a module, but lies in a file that runs on both servers."""
    return bool(item.get_closest_marker("redismod")) and not is_of_modules(JOB["library"], item.nodeid)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    left_out = LeftOut(JOB["library"])
    selected = []
    for item in filter(uses_server, items):
        if left_out.isolates(item.nodeid) != JOB["alone"] or needs_modules_in_redis(item):
            continue
        if left_out.forbids(item.nodeid):
            save(item.nodeid, "not begun")
        else:
            selected.append(item)
    items[:] = selected
    # Spares the garbage collector the thousands of collected tests.
    gc.freeze()


def pytest_collectreport(report: pytest.CollectReport) -> None:
    if report.skipped:
        pytest.exit(f"a whole file is skipped: {report.longreprtext}")


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    phases.append(report)


def pytest_runtest_logfinish(nodeid: str) -> None:
    worst = max(phases, key=lambda phase: (phase.failed, phase.skipped))
    save(nodeid, worst.outcome, worst.longreprtext)
    phases.clear()
