"""Running servers, and what they take of CPU, memory and disk.

Every server is a child of this process, and is stopped by its process id.
"""

import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeVar

from .contenders import Contender
from .proxy import Proxy
from .wire import Client, ReplyError

Answer = TypeVar("Answer")

# How long a server may take to answer, replicas to follow, or a cluster to elect a leader.
PATIENCE_SECONDS = 120

# A server is at rest when it takes less than this share of a core for QUIET_SECONDS. Redis looks for background work every 0.1 s.
REST_SHARE = 0.1
QUIET_SECONDS = 0.15

# The longest wait for rest.
SETTLE_SECONDS = 15

# TinyKV starts a checkpoint when writes have paused for a second.
CHECKPOINT_PAUSE_SECONDS = 1.1

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")


def until(what: str, ask: Callable[[], Answer | None], pause_seconds: float = 0.002, patience_seconds: float = PATIENCE_SECONDS) -> Answer:
    """Calls `ask` until its answer is true, and returns that. Errors of a server that is not ready count as false."""
    deadline = time.monotonic() + patience_seconds
    failure: Exception | None = None
    while time.monotonic() < deadline:
        try:
            if answer := ask():
                return answer
        except (OSError, ReplyError) as error:
            failure = error
        time.sleep(pause_seconds)
    raise TimeoutError(f"waited {patience_seconds} s until {what}") from failure


def disk_bytes(directory: Path) -> int:
    """The space that the files below `directory` take."""
    total = 0
    for folder, _, names in os.walk(directory):
        for name in names:
            # A compaction may have deleted the file.
            with suppress(FileNotFoundError):
                total += Path(folder, name).stat().st_blocks * 512
    return total


def _process_cpu_seconds(pid: int) -> float:
    """Reads the CPU clock of a process, which counts nanoseconds. The clock's id is that of Linux's clock_getcpuclockid(3)."""
    return time.clock_gettime(~pid << 3 | 2)


class Server:
    """One process. It keeps its data and its output in `directory`."""

    def __init__(self, contender: Contender, directory: Path, port: int, options: Sequence[str], config: str = "") -> None:
        self.contender, self.directory, self.port = contender, directory, port
        self.data = directory / "data"
        self.data.mkdir(exist_ok=True)
        self._command = [str(contender.program), "--port", str(port), "--bind", "127.0.0.1", "--dir", str(self.data), *options]
        if config:
            (directory / "server.conf").write_text(config)
            self._command.insert(1, str(directory / "server.conf"))
        self._command[:0] = contender.wrapper
        self.start()

    def start(self) -> None:
        """Starts the process, at first and again after `stop`. Does not wait for it."""
        with (self.directory / "output.log").open("ab") as output:
            self.started = time.monotonic()
            self.process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def stop(self, how: signal.Signals = signal.SIGKILL) -> None:
        """Sends a signal and waits for the end of the process."""
        self.process.send_signal(how)
        try:
            self.process.wait(PATIENCE_SECONDS)
        finally:
            self.process.kill()
            self.process.wait()

    def check(self) -> None:
        """Raises an error with the server's last output if the process has ended."""
        if self.process.poll() is not None:
            output = (self.directory / "output.log").read_text(errors="replace")[-2000:]
            raise RuntimeError(f"{self.contender.name} ended with {self.process.returncode}:\n{output}")

    def connect(self) -> Client:
        """A new connection. Fails with `OSError` while the server does not listen."""
        self.check()
        return Client(self.port)

    def wait_until_ready(self) -> None:
        """Waits until the server has loaded its data and answers commands."""
        until(f"{self.contender.name} answers on port {self.port}", lambda: self.key_count() >= 0)

    def info(self, section: str) -> dict[str, str]:
        """The fields of one section of INFO."""
        with self.connect() as client:
            return client.info(section)

    def call(self, *words: str | int) -> object:
        """The reply to a command."""
        with self.connect() as client:
            return client.call(*words)

    def key_count(self) -> int:
        """The reply to DBSIZE."""
        with self.connect() as client:
            return client.integer("DBSIZE")

    def load(self, commands: Iterable[bytes]) -> None:
        """Sends encoded commands."""
        with self.connect() as client:
            client.send_all(commands)

    def cache_files(self) -> None:
        """Brings the server's files into the page cache."""
        for path in self.data.rglob("*"):
            # A compaction may have deleted the file.
            with suppress(FileNotFoundError, IsADirectoryError):
                path.read_bytes()

    def dials_from(self, port: int) -> bool:
        """Whether a connection from this local port belongs to the process."""
        sockets = map(str.split, Path("/proc/net/tcp").read_text().splitlines())
        names = {f"socket:[{fields[9]}]" for fields in sockets if fields[1].endswith(f":{port:04X}")}
        # The process may end or close a file meanwhile.
        with suppress(OSError):
            for descriptor in Path(f"/proc/{self.process.pid}/fd").iterdir():
                with suppress(OSError):
                    if os.readlink(descriptor) in names:
                        return True
        return False

    def cpu_seconds(self) -> float:
        """User and system time of the process and its children. Redis rewrites its append-only file in a child."""
        pid = self.process.pid
        # cutime and cstime, the 16th and 17th field, count the children that have ended.
        ended_ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[13:15]
        seconds = _process_cpu_seconds(pid) + sum(map(int, ended_ticks)) / TICKS_PER_SECOND
        # A child may end meanwhile, and some kernels do not list children.
        with suppress(OSError):
            for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
                seconds += _process_cpu_seconds(int(child))
        return seconds

    def resident_bytes(self) -> int:
        """Resident memory now."""
        return self._status_bytes("VmRSS")

    def peak_bytes(self) -> int:
        """The most resident memory since the start."""
        return self._status_bytes("VmHWM")

    def _status_bytes(self, name: str) -> int:
        fields = dict(line.split(":", 1) for line in Path(f"/proc/{self.process.pid}/status").read_text().splitlines())
        return int(fields[name].split()[0]) * 1024


def wait_for_rest(
    servers: Sequence[Server], quiet_seconds: float = QUIET_SECONDS, share: float = REST_SHARE, most_seconds: float = SETTLE_SECONDS
) -> None:
    """Waits until each server takes less than `share` of a core for `quiet_seconds`, but no longer than `most_seconds`."""
    deadline = time.monotonic() + most_seconds
    while time.monotonic() < deadline:
        before = [server.cpu_seconds() for server in servers]
        time.sleep(quiet_seconds)
        # The time seems to go back when a child ends between two looks at it.
        if all(abs(server.cpu_seconds() - earlier) <= share * quiet_seconds for server, earlier in zip(servers, before, strict=True)):
            return


@dataclass
class Group:
    """One server, a primary with its replicas, or a cluster. Clients talk to the leader."""

    # A smoke run does not wait for background work.
    waits_for_rest: bool
    # The leader comes first.
    servers: list[Server] = field(default_factory=list)
    proxies: list[Proxy] = field(default_factory=list)
    # The leader's count of changes when the group was last at rest.
    _changes_at_rest: str = "0"

    @property
    def leader(self) -> Server:
        """The only server, the primary, or the node that led when `find_leader` last looked."""
        return self.servers[0]

    def find_leader(self) -> bool:
        """Makes `leader` the node that leads now. Returns whether it changed, which only happens in a cluster of TinyKV."""
        before = self.leader
        if before.contender.is_tinykv:
            leader = until("a node leads", self._leading, pause_seconds=0.02)
            self.servers.sort(key=lambda server: server is not leader)
        return self.leader is not before

    def _leading(self) -> Server | None:
        return next((server for server in self.servers if server.info("raft").get("raft_role") == "leader"), None)

    def cpu_seconds(self) -> float:
        """CPU time of all servers together."""
        return sum(server.cpu_seconds() for server in self.servers)

    def settle(self, quiet_seconds: float = QUIET_SECONDS, most_seconds: float = SETTLE_SECONDS) -> None:
        """Waits for the end of the checkpoints, compactions and rewrites that earlier writes cause."""
        if not self.waits_for_rest:
            return
        if self.leader.contender.is_tinykv:
            changes = self.leader.info("persistence")["rdb_changes_since_last_save"]
            if changes != self._changes_at_rest:
                time.sleep(CHECKPOINT_PAUSE_SECONDS)
            self._changes_at_rest = changes
        wait_for_rest(self.servers, quiet_seconds, most_seconds=most_seconds)
