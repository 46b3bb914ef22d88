"""Runs a library's tests on one server, each of them once.

    run.py LIBRARY SOURCE SERVER OUT together|alone|sample

With `alone` it runs the tests that race against the clock, and with `together` all others.
`sample` is `together` with only a part of redis-py's tests.
Results and logs go to the folder OUT. libraries.sh provides the network namespace.
"""

import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from results import HERE, OF_MODULES, LeftOut, Result

# For one test, and for the start of a server.
TIMEOUT_S = 30
# Each test of redis-rs has its own server, and mostly waits.
AT_ONCE = 2
# redis-rs picks a free port long before a cluster binds it, so two tests could pick the same one and share a server.
IN_OWN_NETWORK = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
# Of each server log, in the result of a failed test.
LOG_TAIL_LINES = 20

# The other files need no server, or else search, TLS, Redis Cluster, Sentinel or a cloud account.
REDIS_PY_SUBJECTS = [
    "command_parser",
    "commands",
    "connection",
    "connection_pool",
    "encoding",
    "function",
    "hash",
    "keyspace_notifications",
    "lock",
    "monitor",
    "pipeline",
    "pubsub",
    "scripting",
]
# By protocol. The tests for asyncio mostly repeat the others, so they run once.
REDIS_PY_FOLDERS = {"2": ["tests"], "3": ["tests", "tests/test_asyncio"]}
REDIS_PY_SAMPLE = ["commands", "encoding", "function", "lock", "monitor", "pipeline", "scripting"]
REDIS_PY_MARKS = "not (onlycluster or ssl or cp_integration)"
# The other folders test fakeredis alone, newer or other servers, or are random.
FAKEREDIS_FILES = [
    "test/test_async",
    "test/test_keyspace_notifications.py",
    "test/test_mixins",
    "test/test_subkey_notifications.py",
]


@dataclass
class Job:
    library: str
    source: Path
    out: Path
    alone: bool
    sample: bool

    def files_of_modules(self, folders: list[str]) -> list[str]:
        """Those directly in these folders, if the server has the modules."""
        files = OF_MODULES[self.library] if self.out.name == "tinykv-server" else []
        if self.sample:
            files = [file for file in files if not file.endswith(("timeseries.py", "vsets.py"))]
        return [file for file in files if file.rpartition("/")[0] in folders]


def answers(port: int) -> bool:
    with suppress(OSError), socket.create_connection(("127.0.0.1", port), 5) as link:
        link.sendall(b"DBSIZE\r\n")
        return link.recv(64).startswith(b":")
    return False


@contextmanager
def new_server(job: Job, port: int) -> Iterator[None]:
    """An empty server, which must still run at the end of the block."""
    command = [str(HERE / "start-server"), "--bind", "127.0.0.1", "--port", str(port)]
    command += ["--save", "", "--appendfsync", "always", "--enable-debug-command", "yes"]
    with (job.out / "server.log").open("a") as log:
        server = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        deadline = time.monotonic() + TIMEOUT_S
        while not answers(port):
            if server.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"{job.out.name} does not start")
            time.sleep(0.05)
        yield
        if server.poll() is not None:
            sys.exit(f"{job.out.name} ended with status {server.returncode}")
    finally:
        server.terminate()
        server.wait()


def run_pytest(job: Job, protocol: str, port: int, options: list[str], files: list[str]) -> None:
    settings = {
        "library": job.library,
        "protocol": protocol,
        "out": str(job.out),
        "alone": job.alone,
    }
    if job.alone:
        # Most files have no such test, and collecting them takes seconds.
        left_out = LeftOut(job.library)
        tests = filter(left_out.isolates, left_out.reasons)
        places = {test.partition("::")[0] for test in tests}
        files = sorted(place for place in places if place.startswith(tuple(files)))
    env = os.environ | {"JOB": json.dumps(settings), "PYTHONPATH": str(HERE)}
    command = [sys.executable, "-m", "pytest", "-p", "plugin", "-p", "no:cacheprovider"]
    command += ["-p", "no:warnings", "--tb=native", "--durations=20"]
    command += [f"--timeout={TIMEOUT_S}", *options, *files]
    env["PYTHONPYCACHEPREFIX"] = str(job.source.parent / "bytecode")
    path = job.out / "pytest.log"
    with new_server(job, port), path.open("a") as log:
        status = subprocess.call(command, cwd=job.source, env=env, stdout=log, stderr=log)
    # 1 means that all tests ran, and some failed.
    if status not in (0, 1):
        sys.exit(f"{path.read_text()[-3000:]}\npytest ended with status {status}")


def run_redis_py(job: Job) -> None:
    url = "redis://localhost:6379/0"
    subjects = REDIS_PY_SAMPLE if job.sample else REDIS_PY_SUBJECTS
    folders_by_protocol = {"3": ["tests"]} if job.sample else REDIS_PY_FOLDERS
    for protocol, folders in folders_by_protocol.items():
        files = [f"{at}/test_{name}.py" for at in folders for name in subjects] + job.files_of_modules(folders)
        options = ["-m", REDIS_PY_MARKS, f"--protocol={protocol}"]
        options += [f"--redis-url={url}", f"--redis-mod-url={url}"]
        run_pytest(job, protocol, 6379, options, files)


def run_fakeredis(job: Job) -> None:
    # Its tests have the protocol as a parameter.
    run_pytest(job, "", 6390, ["-m", "real and not fake_only"], FAKEREDIS_FILES + job.files_of_modules(["test/test_stack"]))


def rust_tests(source: Path) -> Iterator[tuple[str, str]]:
    """Program and name of each compiled test. The name begins with its file."""
    for line in (source / "built.jsonl").read_text().splitlines():
        built = json.loads(line)
        if program := built.get("executable"):
            names = subprocess.check_output([program, "--list", "-q"], text=True)
            for name in names.splitlines():
                yield program, f"{built['target']['name']}::{name.split(': ')[0]}"


def log_tails(folder: Path) -> str:
    """The last lines of each log below the folder. They show whether a server has ended, and why."""
    tails = ((log.name, log.read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:]) for log in sorted(folder.rglob("*.log")))
    return "".join(f"{name}: {line}\n" for name, lines in tails for line in lines)


def rust_once(program: str, test: str, protocol: str) -> Result:
    """One process for each test: a panic in one would fail the others beside it."""
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        env = os.environ | {
            "PROTOCOL": f"RESP{protocol}",
            "REDISRS_SERVER_BIN": str(HERE / "start-server"),
            "TMPDIR": folder,
            # redis-rs discards the output of its servers.
            "ERROR_LOG": f"{folder}/start-server.log",
        }
        process = subprocess.Popen(
            [*IN_OWN_NETWORK, program, "--exact", test.partition("::")[2], "--nocapture"],
            env=env,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            errors="replace",
            start_new_session=True,
        )
        try:
            output = process.communicate(timeout=TIMEOUT_S)[0]
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            output = f"{process.communicate()[0]}\nno end after {TIMEOUT_S} s"
        if process.returncode != 0:
            return Result(test, protocol, "failed", log_tails(Path(folder)) + output)
    # A test for a newer server says so, and passes.
    if "Skipping" in output or " 1 passed" not in output:
        return Result(test, protocol, "skipped", output)
    return Result(test, protocol, "passed")


def run_redis_rs(job: Job) -> None:
    left_out = LeftOut(job.library)

    def attempt(case: tuple[str, str, str]) -> Result:
        _, test, protocol = case
        if left_out.forbids(test):
            return Result(test, protocol, "not begun")
        return rust_once(*case)

    cases = [
        (program, test, protocol) for program, test in rust_tests(job.source) for protocol in "23" if left_out.isolates(test) == job.alone
    ]
    with ThreadPoolExecutor(1 if job.alone else AT_ONCE) as pool:
        for result in pool.map(attempt, cases):
            result.save(job.out)


def fork_below_reaper() -> None:
    """Returns in a child process, while this process reaps the namespace's orphans and then exits with the child's status.

    redis-rs kills the launcher of each cluster, which orphans its nodes. Thousands of zombies would use up the machine's process IDs.
    """
    if child := os.fork():
        while (ended := os.wait())[0] != child:
            pass
        sys.exit(os.waitstatus_to_exitcode(ended[1]))


def main() -> None:
    library, source, server, out, phase = sys.argv[1:]
    # The tests empty whichever server they find on the usual ports.
    if os.getpid() != 1:
        sys.exit("not in a namespace of its own: use libraries.sh")
    fork_below_reaper()
    # The tests read addresses of other servers from the environment.
    for name in os.environ.keys() - {"PATH", "TMPDIR", "SHARDED_NODES", "OPERATOR_PYTHON"}:
        del os.environ[name]
    os.environ["SERVER_BIN"] = server
    if Path(out).name != "tinykv-server":
        os.environ.pop("SHARDED_NODES", None)
    runners = {
        "redis-py": run_redis_py,
        "fakeredis": run_fakeredis,
        "redis-rs": run_redis_rs,
    }
    runners[library](Job(library, Path(source), Path(out), alone=phase == "alone", sample=phase == "sample"))


if __name__ == "__main__":
    main()
