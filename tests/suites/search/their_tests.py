"""Runs a library's own tests of search on one node, and judges them: their_tests.py LIBRARY SOURCE OUT

No package of Redis has search, so there is no second server to compare with. Each test must pass, unless
libraries/LIBRARY.left-out excuses it. search.sh provides the network namespace.
"""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from textwrap import indent
from typing import NamedTuple

from judge import DETAIL_CHARS, Results, having, summarize
from results import LeftOut, without_parameters
from run import Job, new_server

TIMEOUT_S = 120
# These files of RedisVL test models, cloud services, its MCP server or Redis Cluster.
REDISVL_IGNORED = ["*vectorizer*", "*reranker*", "*langcache*", "test_mcp", "*cluster*"]


class Library(NamedTuple):
    # Some tests know only the port that their project uses.
    port: int
    # An empty one is the library's default.
    protocols: list[str]
    arguments: list[str]
    # A little under the usual count. With fewer, the setup is broken.
    min_passed: int


LIBRARIES = {
    "redis-py-search": Library(6379, ["", "2", "3"], ["tests/test_search.py", "--redis-mod-url=redis://localhost"], 240),
    "redisvl": Library(6379, [""], ["tests/integration", *(f"--ignore-glob=tests/integration/{name}" for name in REDISVL_IGNORED)], 690),
    "redis-om": Library(6380, [""], ["tests_sync"], 270),
}


def run_pytest(job: Job, library: Library, protocol: str) -> None:
    settings = {"library": job.library, "protocol": protocol, "out": str(job.out), "port": library.port}
    env = os.environ | {"JOB": json.dumps(settings), "REDIS_OM_URL": f"redis://localhost:{library.port}?decode_responses=True"}
    command = [sys.executable, "-m", "pytest", "-p", "stand_ins", "-p", "no:cacheprovider", "--tb=native", f"--timeout={TIMEOUT_S}"]
    command += library.arguments
    if protocol:
        # Tests with this mark choose their protocol themselves.
        command += [f"--protocol={protocol}", "-m", "not fixed_client"]
    path = job.out / "pytest.log"
    with new_server(job, library.port), path.open("a") as log:
        status = subprocess.call(command, cwd=job.source, env=env, stdout=log, stderr=log)
    # 1 means that all tests ran, and some failed.
    if status not in (0, 1):
        sys.exit(f"{path.read_text()[-3000:]}\npytest ended with status {status}")


def problems(library: str, results: Results) -> Iterator[str]:
    left_out = LeftOut(library)
    for name in sorted(having("failed", results)):
        if not left_out.excuses(results[name].test):
            yield f"{name}\n{indent(results[name].detail.strip()[-DETAIL_CHARS:], ' ' * 6)}"
    for test in left_out.stale_entries({result.test for result in results.values()}):
        yield f"left out, but there is no such test: {test}"
    passed, least = len(having("passed", results)), LIBRARIES[library].min_passed
    if passed < least:
        yield f"only {passed} tests pass; at least {least} must"


def main() -> int:
    name, source, out = sys.argv[1:]
    # The tests empty whichever server they find on the usual ports.
    if os.getpid() != 1:
        sys.exit("not in a namespace of its own: use search.sh")
    job, library = Job(name, Path(source), Path(out), alone=False, sample=False), LIBRARIES[name]
    for protocol in library.protocols:
        run_pytest(job, library, protocol)
    results = summarize(job.out)
    not_passed = {without_parameters(result.test) for result in results.values() if result.outcome != "passed"}
    for test in sorted(LeftOut(name).reasons.keys() - not_passed):
        print(f"  left out, but does not fail: {test}")
    found = list(problems(name, results))
    for problem in found:
        print(f"  FAILED: {problem}")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
