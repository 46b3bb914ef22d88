"""Prints the licences of the crates that the server is built from. Most of them ask to be passed on with the program.

usage: licences.py TARGET
"""

import json
import subprocess
import sys
from pathlib import Path

NAMES = ("LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE")


def cargo(*arguments: str) -> str:
    """The output of a cargo command."""
    return subprocess.check_output(["cargo", *arguments, "--locked"], text=True)


def main() -> None:
    """Prints each crate with its licence, and then each licence text once."""
    target = sys.argv[1]
    # Build dependencies count: one of them holds the sources of Lua.
    tree = cargo("tree", "--package=tinykv-server", "--edges=normal,build", "--prefix=none", f"--target={target}")
    used = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    crates_by_text: dict[str, list[str]] = {}
    for crate in json.loads(cargo("metadata", "--format-version=1", f"--filter-platform={target}"))["packages"]:
        name = f"{crate['name']} v{crate['version']}"
        if name not in used or crate["source"] is None:
            continue
        print(f"{name}: {crate['license']}")
        for file in sorted(Path(crate["manifest_path"]).parent.rglob("*")):
            if file.is_file() and file.name.upper().startswith(NAMES):
                crates_by_text.setdefault(file.read_text("utf-8", "replace").strip(), []).append(name)
    for text, crates in crates_by_text.items():
        print(f"\n==== {', '.join(crates)} ====\n\n{text}")


if __name__ == "__main__":
    main()
