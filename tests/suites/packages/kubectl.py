"""Stands in for kubectl, as far as kubernetes-scale uses it."""

import os
import shlex
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from deployments import PACKAGING
from engine import Container

PROGRAM = """#!/bin/bash
cd "$(dirname "$0")"
case $* in
"get statefulset tinykv -o "*) echo "$(tail -n 1 replicas) $(<hosts)" ;;
"scale statefulset tinykv --current-replicas=$(tail -n 1 replicas) --replicas="*) echo "${5#*=}" >>replicas ;;
"exec $2 -c tinykv -- "*) . "./$2" "${@:6}" ;;
*) exit 1 ;;
esac
"""


class Kubectl:
    """It notes the replicas, and stops no pod."""

    def __init__(self, folder: Path, pods: list[Container]) -> None:
        self.folder = folder
        folder.mkdir()
        (folder / "kubectl").write_text(PROGRAM)
        (folder / "kubectl").chmod(0o755)
        (folder / "replicas").write_text(f"{len(pods)}\n")
        (folder / "hosts").write_text(pods[0].environment["TINYKV_HOSTS"])
        for pod in pods:
            (folder / pod.name.split(".")[0]).write_text(f'{shlex.join(pod.entrance())} "$@"')
        self.log = folder.with_suffix(".log")

    def history(self) -> list[int]:
        """Each number of replicas so far."""
        return [int(line) for line in (self.folder / "replicas").read_text().split()]

    @contextmanager
    def scaling(self, replicas: int) -> Iterator[subprocess.Popen[bytes]]:
        """Runs the script, and interrupts it at the end."""
        command = [str(PACKAGING / "kubernetes-scale"), str(replicas)]
        variables = {"PATH": f"{self.folder}:{os.environ['PATH']}"}
        with self.log.open("w") as log, subprocess.Popen(command, env=variables, stdout=log, stderr=log, start_new_session=True) as script:
            try:
                yield script
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(script.pid, signal.SIGTERM)
