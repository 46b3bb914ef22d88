"""Runs the image as a container engine would: its user and entrypoint, a read-only root, a network and process ids of its own.

IMAGE_FILES is the image's root folder, IMAGE_JSON the output of buildah inspect. This process needs namespaces of its own.
"""

import itertools
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

FILES = Path(os.environ["IMAGE_FILES"])
IMAGE = json.loads(Path(os.environ["IMAGE_JSON"]).read_text())["OCIv1"]["config"]
PATIENCE_S = 60
# This process, as containers reach it.
HUB = "10.0.0.1"
HOST_NUMBERS = itertools.count(2)


def ip(*commands: str, namespace: str = "") -> None:
    where = ["-n", namespace] if namespace else []
    subprocess.run(["ip", *where, "-batch", "-"], input="\n".join(commands), text=True, check=True)


def make_network() -> None:
    assert os.getpid() == 1, "run tests/suites/packages.sh, which makes the namespaces"
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
    ip("link set lo up", "link add hub address 02:00:00:00:00:01 up type bridge", f"address add {HUB}/24 dev hub")


@dataclass
class Container:
    """Each start has a new address. The first part of `name` is the host name."""

    name: str
    arguments: list[str]
    environment: dict[str, str]
    # Folders by their path in the container.
    mounts: dict[str, Path]
    restarts: bool = False
    address: str = field(init=False)
    pid: int = field(init=False)
    process: subprocess.Popen[bytes] = field(init=False)

    def launcher(self) -> list[str]:
        user, group = IMAGE["User"].split(":")
        return ["setpriv", f"--reuid={user}", f"--regid={group}", "--clear-groups", "--bounding-set=-all", "--no-new-privs"]

    def variables(self) -> dict[str, str]:
        return dict(line.split("=", 1) for line in IMAGE["Env"]) | self.environment

    def entrance(self) -> list[str]:
        """The words before a command that is to run in the container."""
        variables = [f"{name}={value}" for name, value in self.variables().items()]
        return ["nsenter", f"--target={self.pid}", "--mount", "--net", "--pid", *self.launcher(), "env", "-i", *variables]

    def execute(self, command: list[str]) -> bool:
        return subprocess.run([*self.entrance(), *command], capture_output=True, check=False).returncode == 0


class Engine:
    """A name resolves only while its container runs."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.running: list[Container] = []

    def volume(self, name: str) -> Path:
        """A volume of Docker: a new one is a copy of the image's folder."""
        path = self.folder / name
        if not path.exists():
            subprocess.run(["cp", "-a", FILES / "data", path], check=True)
        return path

    def log(self, container: Container) -> Path:
        return self.folder / f"{container.name}.log"

    def publish_names(self) -> None:
        # Of two containers with one name, the first keeps it. One write of a fixed length: no reader sees an empty file.
        addresses = {container.name: container.address for container in reversed(self.running)}
        (self.folder / "hosts").touch()
        with (self.folder / "hosts").open("r+") as hosts:
            hosts.write("".join(f"{address} {name}\n" for name, address in addresses.items()).ljust(1024, "\n"))

    def start(self, container: Container) -> Container:
        number = next(HOST_NUMBERS)
        network, container.address = f"host{number}", f"10.0.0.{number}"
        ip(f"netns add {network}", f"link add {network} master hub up type veth peer name eth0 netns {network}")
        ip("link set lo up", "link set eth0 up", f"address add {container.address}/24 dev eth0", namespace=network)
        self.running.append(container)
        self.publish_names()
        command = ["nsenter", f"--net=/run/netns/{network}", "bwrap", "--unshare-pid", "--as-pid-1", "--unshare-uts"]
        command += ["--hostname", container.name.split(".")[0], "--bind", str(FILES), "/", "--chdir", IMAGE["WorkingDir"]]
        command += ["--proc", "/proc", "--dev", "/dev", "--perms", "1777", "--tmpfs", "/dev/shm"]
        for inside, outside in (container.mounts | {"/etc/hosts": self.folder / "hosts", "/etc/resolv.conf": Path(os.devnull)}).items():
            # Without --dir, only root could enter the folders above a mount.
            command += ["--dir", str(Path(inside).parent), "--bind", str(outside), inside]
        reading, writing = os.pipe()
        command += ["--remount-ro", "/", "--info-fd", str(writing), *container.launcher()]
        command += IMAGE["Entrypoint"] + (container.arguments or IMAGE["Cmd"])
        with self.log(container).open("a") as log:
            container.process = subprocess.Popen(command, env=container.variables(), stdout=log, stderr=log, pass_fds=[writing])
        os.close(writing)
        with open(reading) as info:
            container.pid = json.load(info)["child-pid"]
        return container

    def wait(self, container: Container) -> int:
        status = container.process.wait(PATIENCE_S)
        self.running.remove(container)
        self.publish_names()
        return status

    def stop(self, container: Container, how: signal.Signals = signal.SIGTERM) -> int:
        with suppress(ProcessLookupError):
            os.kill(container.pid, how)
        return self.wait(container)

    def until(self, what: str, condition: Callable[[], object]) -> None:
        """Waits, and meanwhile restarts containers that have ended."""
        deadline = time.monotonic() + PATIENCE_S
        while not condition():
            assert time.monotonic() < deadline, f"waited in vain until {what}"
            for container in list(self.running):
                if container.restarts and container.process.poll() is not None:
                    self.wait(container)
                    self.start(container)
            time.sleep(0.1)
