"""Finds the servers and libraries that report.py needs, or installs them where the test suites keep theirs."""

import os
import subprocess
import sys
import sysconfig
from dataclasses import dataclass
from importlib.util import find_spec

from .contenders import ROOT, Contender, find_program, identify
from .tables import say

SUITES = ROOT / "target/suites"
NUMPY = "numpy==2.4.6"


@dataclass(frozen=True)
class Package:
    """A package of conda-forge, whose server program has the same name."""

    name: str
    version: str
    # Below target/suites.
    folder: str
    # An environment variable that names the program, if it comes from elsewhere.
    variable: str


REDIS = Package("redis-server", "8.8", "redis8", "REDIS8")
VALKEY = Package("valkey-server", "9.1", "valkey9", "VALKEY9")
KVROCKS = Package("kvrocks", "2.14", "kvrocks", "KVROCKS")


def find_or_install(package: Package) -> Contender:
    """The package's server. Exits with advice if it cannot be installed."""
    if chosen := os.environ.get(package.variable):
        return identify(find_program(chosen))
    program = SUITES / package.folder / "env/bin" / package.name
    if not program.exists():
        say(f"installing {package.name} {package.version} from conda-forge")
        install = ["bash", "-c", '. tests/suites/lib.sh && need_conda "$@"', "bash", package.folder, f"{package.name}={package.version}"]
        subprocess.run(install, cwd=ROOT, check=False)
    if not program.exists():
        sys.exit(f"{package.name} {package.version} is missing. Put micromamba on the PATH, or set {package.variable} to the program.")
    return identify(program)


def need(command: str) -> None:
    """Installs something with a command of tests/suites/lib.sh."""
    subprocess.run(["bash", "-c", f". tests/suites/lib.sh && {command}"], cwd=ROOT, stdout=sys.stderr, check=True)


def need_numpy() -> None:
    """Lets this process import numpy. Unless Python has it already, it comes from PyPI."""
    if find_spec("numpy"):
        return
    venv = SUITES / "numpy"
    need("need_python")
    subprocess.run([sys.executable, "-m", "venv", venv], check=True)
    subprocess.run([venv / "bin/python", "-m", "pip", "install", "--quiet", "--disable-pip-version-check", NUMPY], check=True)
    sys.path.append(sysconfig.get_path("platlib", "venv", {"base": str(venv), "platbase": str(venv)}))
