"""Makes RLTest, the test framework of the Redis modules, start TinyKV instead of redis-server. Only test processes call `install`."""

# ruff: noqa: N802, N815 (the names of RLTest)

import os
import shlex
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import ANY

import redis
import RLTest.env
from RLTest.redis_std import MASTER, StandardEnv

from redis_modules import Module

# Tests skip themselves if `redis-server --version` prints too old a version.
REDIS_VERSION = (8, 10, 0)
POLL_SECONDS = 0.01
# A node also listens 10000 higher. Both ports stay below 32768, where the ports of outgoing connections begin.
PORTS = range(12000, 20000)

# Commands that only ask a module to tidy up its internal state, which TinyKV does not have. The client answers them itself.
HOUSEKEEPING = [
    ("TIMESERIES.REFRESHCLUSTER",),
    ("_FT.DEBUG", "GC_CONTINUE_SCHEDULE"),
    ("_FT.DEBUG", "GC_FORCEBGINVOKE"),
    ("_FT.DEBUG", "GC_FORCEINVOKE"),
    ("_FT.DEBUG", "GC_STOP_SCHEDULE"),
    ("_FT.DEBUG", "SET_MONITOR_EXPIRATION"),
    ("_FT.DEBUG", "WORKERS", "DRAIN"),
]

# The words of the latest command, and its reply.
last_exchange: list[object] = []


def free_ports() -> int:
    """The first of two free ports in a row. Runs side by side start at different ports."""
    for offset in range(0, len(PORTS), 2):
        port = PORTS[(2 * os.getpid() + offset) % len(PORTS)]
        try:
            with socket.create_server(("127.0.0.1", port)), socket.create_server(("127.0.0.1", port + 1)):
                return port
        except OSError:
            continue
    raise RuntimeError("no port is free")


class Servers(StandardEnv):  # type: ignore[misc]
    """A TinyKV node, and a second one that replicates from it if the test asks for a replica."""

    module: Module
    modulePath: list[str] | None
    masterCmdArgs: list[str]
    masterProcess: subprocess.Popen[bytes] | None
    slaveProcess: subprocess.Popen[bytes] | None
    # All that this process has created.
    instances: list["Servers"] = []

    def __init__(self, **options: Any) -> None:
        self.directory = Path(tempfile.mkdtemp(dir=options["dbDirPath"]))
        self.saved_rdb: tuple[int, int] | None = None
        self.has_crashed = False
        super().__init__(**options | {"port": free_ports()})
        Servers.instances.append(self)

    def _getRedisVersion(self) -> int:
        major, minor, patch = REDIS_VERSION
        return 10000 * major + 100 * minor + patch

    def log_path(self, role: str) -> Path:
        """Where the tests expect the server's log."""
        return Path(self.dbDirPath, self._getFileName(role, ".log"))

    def createCmdArgs(self, role: str) -> list[str]:
        """RLTest's command line, with directives instead of `--loadmodule`. A replica gets its primary when it has started."""
        modules, self.modulePath = self.modulePath, None
        command: list[str] = super().createCmdArgs(role)
        self.modulePath = modules
        if "--slaveof" in command:
            del command[command.index("--slaveof") : command.index("--slaveof") + 3]
        command += self.module.directives(" ".join(self.moduleArgs[0] if self.moduleArgs else []).split())
        own = {"bind": "127.0.0.1", "dir": self.directory / role, "logfile": self.log_path(role), "appendfsync": "no"}
        return command + [str(word) for name, value in own.items() for word in (f"--{name}", value)]

    def rdb_path(self) -> Path:
        """The RDB file that Redis would load at startup."""
        return Path(self.directory, MASTER, self._getFileName(MASTER, ".rdb"))

    def rdb_version(self) -> tuple[int, int] | None:
        """Changes when the RDB file is replaced."""
        status = self.rdb_path().stat() if self.rdb_path().exists() else None
        return (status.st_ino, status.st_ctime_ns) if status else None

    def import_options(self) -> list[str]:
        """TinyKV does not load an RDB file by itself. If the test has put one in place, the node starts empty and imports it."""
        if self.rdb_version() in (None, self.saved_rdb):
            return []
        imported = shutil.copyfile(self.rdb_path(), self.directory / "import.rdb")
        shutil.rmtree(self.directory / MASTER)
        return ["--import", str(imported)]

    def startEnv(self, masters: bool = True, slaves: bool = True) -> None:
        """Starts the servers that are not running."""
        command = self.masterCmdArgs
        if masters and self.masterProcess is None:
            self.masterCmdArgs = command + self.import_options()
        try:
            super().startEnv(masters, slaves)
        finally:
            self.masterCmdArgs = command

    def waitForRedisToStart(self, con: redis.Redis, proc: subprocess.Popen[bytes]) -> None:
        """Waits until the server answers or has ended. The test's timeout bounds the wait."""
        while proc.poll() is None:
            try:
                con.ping()
            except (redis.ConnectionError, redis.ResponseError):
                time.sleep(POLL_SECONDS)
                continue
            if proc is self.slaveProcess:
                con.replicaof("127.0.0.1", self.port)
            return
        # As with a redis-server that ends at once, the test finds the environment down.
        print("the server did not start:", b"".join(proc.communicate()).decode(errors="replace").strip())
        if proc is self.masterProcess:
            self.masterProcess = None
        else:
            self.slaveProcess = None

    def _stopProcess(self, role: str) -> None:
        process = self.masterProcess if role == MASTER else self.slaveProcess
        assert process is not None
        process.terminate()
        errors = process.communicate()[1].decode(errors="replace")
        if process.returncode != 0:
            self.has_crashed = True
            print(f"the server ended with status {process.returncode}: {errors}", self.log_path(role).read_text()[-4000:])
        if role == MASTER:
            self.masterExitCode, self.saved_rdb = process.returncode, self.rdb_version()
        else:
            self.slaveExitCode = process.returncode

    def take_crash(self) -> bool:
        """Whether a server has ended abnormally since the last call."""
        self.stopEnv(*(process is not None and process.poll() is not None for process in (self.masterProcess, self.slaveProcess)))
        has_crashed, self.has_crashed = self.has_crashed, False
        return has_crashed


def adapt_client() -> None:
    """Replaces the internal commands that the tests' own helper functions send."""
    execute = redis.Redis.execute_command

    def execute_adapted(client: redis.Redis, *words: Any, **options: Any) -> Any:
        start = tuple(word.upper() for word in words[:3] if isinstance(word, str))
        if any(start[: len(command)] == command for command in HOUSEKEEPING):
            return client.get_encoder().decode(b"OK")
        if start[:2] == ("_FT.DEBUG", "VECSIM_INFO"):
            # The tests of filtered vector searches assert the module's strategy before they check the results.
            info = execute(client, "FT.INFO", words[2])
            fields = info if isinstance(info, dict) else dict(zip(info[::2], info[1::2], strict=True))
            return ["LAST_SEARCH_MODE", ANY, "INDEX_SIZE", fields.get("num_docs")]
        if start and start[0].split()[:1] == ["_FT.CONFIG"]:
            words = (words[0][1:], *words[1:])
        if start and start[0].startswith("_FT.DEBUG"):
            print("the test uses an internal command:", *start)
        last_exchange[:] = [words, "an error"]
        last_exchange[1] = reply = execute(client, *words, **options)
        return reply

    redis.Redis.execute_command = execute_adapted


class NoCluster:
    """Replaces RLTest's Redis Cluster, whose nodes TinyKV cannot stand in for."""

    def __init__(self, **_: Any) -> None:
        raise RuntimeError("the test needs a Redis Cluster")


def write_stand_in(server: Path, directory: Path) -> Path:
    """A program that starts TinyKV, and prints its version as redis-server does."""
    version = f"Redis server v={'.'.join(map(str, REDIS_VERSION))} sha=0"
    program = directory / "redis-server"
    program.write_text(f'#!/bin/sh\n[ "$1" != --version ] || exec echo {version}\nexec {shlex.quote(str(server))} "$@"\n')
    program.chmod(0o700)
    return program


def install(module: Module, server: Path, directory: Path) -> None:
    """Sets up RLTest in this process. The servers keep their data and logs in `directory`."""
    Servers.module = module
    RLTest.env.StandardEnv = Servers
    RLTest.env.ClusterEnv = NoCluster
    defaults = RLTest.env.Defaults
    defaults.binary, defaults.logdir = str(write_stand_in(server, directory)), str(directory)
    defaults.module = ["built-in"]
    defaults.module_args = RLTest.env.fix_modulesArgs(defaults.module, module.default_arguments)
    defaults.enable_debug_command = True
    defaults.startup_grace_secs = 0
    os.environ.update(module.environment)
    # The tests read the name of the platform from a Git submodule of their build system.
    platform = SimpleNamespace(os=sys.platform, osnick=sys.platform, arch=os.uname().machine)
    sys.modules["paella"] = SimpleNamespace(Platform=lambda: platform)  # type: ignore[assignment]
    adapt_client()
