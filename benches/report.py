#!/usr/bin/env python3
"""Measures one commit on an idle machine, and writes the results into README.md, the manual and the chart.

The samples of each part are saved in target/report/COMMIT, and another run skips the parts that have samples. A table whose parts have no
samples keeps its text. benches/README.md explains the method.
"""

import argparse
import filecmp
import os
import shutil
import sys
import time
import traceback
from dataclasses import replace
from datetime import date
from pathlib import Path

from comparison.conda import REDIS, find_or_install
from comparison.contenders import ROOT, build, find_program, identify
from comparison.plan import Plan
from comparison.report import pages, samples
from comparison.report.parts import FULL, PARTS
from comparison.report.samples import Build, Measured, Run
from comparison.session import TARGET, arguments, positive, start
from comparison.tables import say

REPORTS = TARGET / "report"


def parse_arguments() -> argparse.Namespace:
    """Reads the command line."""
    parser = arguments(__doc__, against=False)
    parser.add_argument("--only", choices=PARTS, action="append", help="measures only this part, even if it has samples; repeatable")
    parser.add_argument("--rounds", type=positive, help=f"samples of each figure ({FULL.rounds} for most parts)")
    parser.add_argument("--fresh", action="store_true", help="deletes the saved samples of the commit first")
    parser.add_argument("--unclean", action="store_true", help="accepts a server that is not built from a clean commit")
    instead = parser.add_mutually_exclusive_group()
    instead.add_argument("--rewrite", type=Path, metavar="FOLDER", help="measures nothing: writes the pages from the samples there")
    instead.add_argument("--smoke", action="store_true", help="tiny sizes; writes the pages into target/report/smoke")
    return parser.parse_args()


def prepare(given: argparse.Namespace) -> Path:
    """Builds the server if needed, and returns the folder for its samples. Sets `given.binary` to a copy there, which no build changes."""
    tinykv = identify(find_program(given.binary.absolute()) if given.binary else build("release"))
    if not tinykv.is_tinykv:
        sys.exit(f"{tinykv.program} is not a tinykv-server")
    source = Build.of(tinykv.version_line)
    if not (source.is_clean or given.unclean or given.smoke):
        sys.exit(f"{tinykv.version_line} is not built from a clean commit. Commit and build again, or pass --unclean.")
    folder = REPORTS / ("smoke" if given.smoke else str(source))
    folder.mkdir(parents=True, exist_ok=True)
    if given.fresh or given.smoke:
        for path in folder.glob("*.json"):
            path.unlink()
    given.binary = folder / "tinykv-server"
    if not (given.binary.exists() and filecmp.cmp(tinykv.program, given.binary, shallow=False)):
        # One commit has many builds, such as a debug build and a release build.
        if any(folder.glob("*.json")):
            sys.exit(f"The samples in {folder} are from another executable. Pass --binary {given.binary}, or --fresh to delete them.")
        shutil.copy(tinykv.program, given.binary)
    return folder


def plans(given: argparse.Namespace, saved: Run) -> dict[str, Plan]:
    """The parts to measure, with their sizes. Exits if this machine cannot run one of them."""
    chosen = {}
    for name, part in PARTS.items():
        plan = part.plan(given.smoke)
        plan = replace(plan, rounds=given.rounds or plan.rounds)
        if given.only and name not in given.only:
            continue
        if not given.only and name in saved and saved[name].plan == plan:
            say(f"{name}: keeping the samples of {saved[name].day}")
        elif missing := part.missing():
            sys.exit(f"The part {name} needs {', '.join(missing)}. To leave it out, choose the other parts with --only.")
        else:
            chosen[name] = plan
    return chosen


def measure(given: argparse.Namespace, folder: Path) -> list[str]:
    """Measures the chosen parts, and saves each. Returns the parts that have failed. A failure does not stop the other parts."""
    saved, failed = samples.load(folder), []
    chosen = plans(given, saved)
    rivals = {package: find_or_install(package) for name in chosen for package in PARTS[name].rivals}
    # The load comes from the redis-benchmark that belongs to this Redis.
    os.environ["PATH"] = f"{find_or_install(REDIS).program.parent}{os.pathsep}{os.environ['PATH']}"
    find_program("redis-benchmark")
    with start(given, given.smoke) as common:
        for other in {str(part.machine) for part in saved.values()} - {str(common.machine)}:
            sys.exit(f"The samples in {folder} are from {other}, but this is {common.machine}. Pass --fresh to delete them.")
        began = time.monotonic()
        for number, (name, plan) in enumerate(chosen.items(), 1):
            say(f"\n[{time.monotonic() - began:.0f} s] part {number} of {len(chosen)}: {name}")
            session = replace(common, rivals=[rivals[package] for package in PARTS[name].rivals])
            try:
                taken = PARTS[name].measure(session, plan)
            except Exception:
                say(f"{traceback.format_exc()}{name} has failed")
                (folder / f"{name}.json").unlink(missing_ok=True)
                failed.append(name)
                continue
            tinykv, names = session.tinykv, [rival.name for rival in session.rivals]
            samples.save(folder, name, Measured(tinykv.name, tinykv.version_line, names, session.machine, plan, str(date.today()), taken))
        say(f"\n[{time.monotonic() - began:.0f} s] the samples are in {folder}")
    return failed


def main() -> None:
    """Measures, and writes the pages."""
    given = parse_arguments()
    # A page that cannot take the figures should fail before the long run.
    pages.filled({})
    folder = given.rewrite or prepare(given)
    if not folder.is_dir():
        sys.exit(f"{folder}: no such directory")
    if not given.rewrite and (failed := measure(given, folder)):
        sys.exit(
            f"The pages are not written, because these parts have failed: {', '.join(failed)}.\n"
            f"Run the command again to retry them, or write the results of the other parts with --rewrite {folder}"
        )
    run = samples.load(folder)
    # The figures of a smoke run never reach the repository's pages.
    pages.write(run, folder if folder.resolve() == (REPORTS / "smoke").resolve() else ROOT)
    if missing := [name for name in PARTS if name not in run]:
        say(f"These parts have no samples, so the tables that show them are unchanged: {', '.join(missing)}")


if __name__ == "__main__":
    main()
