"""Finds and runs upstream tests. Their code runs only in child processes, so that no test affects another or outlasts its timeout."""

import contextlib
import enum
import importlib
import inspect
import os
import shutil
import signal
import sys
import tempfile
import traceback
import unittest
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from multiprocessing import Pipe
from pathlib import Path
from types import SimpleNamespace
from typing import Any, TypeVar

import pytest
from RLTest.env import Defaults, Env
from RLTest.env_spec import resolve_spec

import servers
from redis_modules import Module

T = TypeVar("T")
STOP_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)


class Outcome(enum.Enum):
    """How a test ended."""

    PASSED = "passed"
    FAILED = "failed"
    SKIPPED = "skipped itself"
    # These two fail the run even if the test is known to differ.
    CRASHED = "crashed a server"
    ABORTED = "timed out or ended its process"


@dataclass(frozen=True)
class Executor:
    """Runs the tests in one directory."""

    module: Module
    server: Path
    tests: Path
    # Receives the output of each test.
    logs: Path
    timeout_seconds: float

    def log_of(self, name: str) -> Path:
        """The output of a test, or of the import of a file."""
        return self.logs / f"{name}.log"

    def collect(self, file: str) -> list[list[str]] | None:
        """The tests of a file: a list for each function, and one for each class. `None` if the file cannot be imported."""
        found = list(self.in_child(lambda: [find_tests(file)], self.log_of(file)))
        return found[0] if found else None

    def run(self, tests: list[str]) -> Iterator[tuple[str, Outcome]]:
        """Runs one function, or methods of one class. The methods share an instance and its server, until that is down."""
        left = list(tests)
        while left:
            for outcome in self.in_child(lambda: run_tests(list(left), self.log_of), self.log_of(left[0])):
                yield left.pop(0), outcome
            if left:
                yield left.pop(0), Outcome.ABORTED

    def in_child(self, produce: Callable[[], Iterator[T] | list[T]], log: Path) -> Iterator[T]:
        """Yields what `produce` yields in a child process, until that ends or is silent for too long. Then kills all it has started."""
        receiver, sender = Pipe(duplex=False)
        directory = Path(tempfile.mkdtemp())
        sys.stdout.flush()
        child = os.fork()
        if child == 0:
            try:
                os.setpgid(0, 0)
                for each in STOP_SIGNALS:
                    signal.signal(each, signal.SIG_DFL)
                redirect_output(log)
                self.prepare(directory)
                for item in produce():
                    sys.stdout.flush()
                    sender.send(item)
            except BaseException:
                traceback.print_exc()
            finally:
                sys.stdout.flush()
                os._exit(0)
        sender.close()
        try:
            with contextlib.suppress(EOFError):
                while receiver.poll(self.timeout_seconds):
                    yield receiver.recv()
        finally:
            # The child first: it may not have its own process group yet.
            os.kill(child, signal.SIGKILL)
            with contextlib.suppress(ProcessLookupError):
                os.killpg(child, signal.SIGKILL)
            os.waitpid(child, 0)
            shutil.rmtree(directory, ignore_errors=True)

    def prepare(self, directory: Path) -> None:
        """Tests read and write files in the current directory. They get a temporary one, with links to the files beside them."""
        for entry in self.tests.iterdir():
            if entry.name != "logs":
                (directory / entry.name).symlink_to(entry)
        (directory / "logs").mkdir()
        os.chdir(directory)
        sys.path.insert(0, str(self.tests))
        servers.install(self.module, self.server, directory / "logs")
        # An `Env` registers itself here, and stops the one before it.
        Env.RTestInstance = SimpleNamespace(currEnv=None)


def redirect_output(log: Path) -> None:
    sys.stdout.flush()
    with log.open("w") as file:
        os.dup2(file.fileno(), sys.stdout.fileno())
        os.dup2(file.fileno(), sys.stderr.fileno())
    sys.stdout.reconfigure(line_buffering=True)  # type: ignore[union-attr]


def test_names(holder: object) -> list[str]:
    return [name for name in dir(holder) if name.lower().startswith("test") and callable(getattr(holder, name))]


def find_tests(file: str) -> list[list[str]]:
    """Finds what RLTest finds, except for the tests that the file imports from another one."""
    module = importlib.import_module(file)
    found = []
    for name in test_names(module):
        target = getattr(module, name)
        if target.__module__ != file and target.__module__.startswith("test"):
            continue
        if inspect.isclass(target):
            found.append([f"{file}:{name}.{method}" for method in test_names(target)])
        else:
            found.append([f"{file}:{name}"])
    return found


def run_tests(tests: list[str], log_of: Callable[[str], Path]) -> Iterator[Outcome]:
    file, name = tests[0].split(".")[0].split(":")
    target = getattr(importlib.import_module(file), name)
    Defaults.curr_test_name = f"{file}:{name}"
    failed_assertions = count_failed_assertions()
    is_class, instance = inspect.isclass(target), None

    def create_env() -> Any:
        return Defaults.env_factory(testName=Defaults.curr_test_name, **resolve_spec(target) or {})

    def call(test: str) -> None:
        nonlocal instance
        if not is_class:
            finish(target(*[create_env()] if inspect.getfullargspec(target).args else []))
            return
        env = Env.RTestInstance.currEnv
        if instance is None or (env and not env.isUp()):
            instance = target() if resolve_spec(target) is None else target(create_env())
        getattr(instance, "setUp", lambda: None)()
        try:
            finish(getattr(instance, test.split(".")[1])())
        finally:
            getattr(instance, "tearDown", lambda: None)()

    for test in tests:
        redirect_output(log_of(test))
        before = failed_assertions()
        try:
            call(test)
            outcome = Outcome.PASSED
        except unittest.SkipTest:
            outcome = Outcome.SKIPPED
        except (Exception, pytest.fail.Exception):
            traceback.print_exc()
            outcome = Outcome.FAILED
        if failed_assertions() > before:
            outcome = Outcome.FAILED
        crashes = [each.take_crash() for each in servers.Servers.instances]
        yield Outcome.CRASHED if any(crashes) else outcome


def finish(result: object) -> None:
    """Runs a test that is a generator. RLTest counts such a test as passed without running it."""
    if inspect.isgenerator(result):
        list(result)


def count_failed_assertions() -> Callable[[], int]:
    """An assertion of RLTest does not raise. It is recorded in its `Env`, of which a test may create several."""
    failed = 0
    record = Env._assertion

    def counting(env: Env, text: str, holds: bool, depth: int = 0, message: str | None = None) -> None:
        nonlocal failed
        failed += not holds
        record(env, text, holds, depth + 1, message)
        if not holds:
            print("the last command:", " -> ".join(f"{part!r:.1000}" for part in servers.last_exchange))

    Env._assertion = counting
    return lambda: failed
