#!/usr/bin/env python3
"""The CPU time of every data command beside another server: on small and large data; alone, in a pipeline, in MULTI and in a script.

The rows are in sweep.txt. The table begins with the worst row. A sample is too short for checkpoints and rewrites of the log.
"""

import math
import re
import shlex
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

from comparison.servers import Group
from comparison.session import Session, arguments, start
from comparison.tables import NOTHING, divide, print_head, print_row, say
from comparison.wire import Client, ReplyError, encode
from comparison.workloads import MEMORY_ONLY, WITHOUT_SYNC

CONNECTIONS = 8
SAMPLE_SECONDS = 0.04

# The words of a command.
Command = list[str]


@dataclass(frozen=True)
class Size:
    """How much data a section has."""

    name: str
    elements: int
    value_bytes: int
    # The repetitions of a row in one pipeline.
    depth: int


SIZES = (Size("small", 20, 16, 16), Size("large", 2_000, 100_000, 4))


@dataclass
class Section:
    """Rows that use the same data."""

    name: str
    setup: list[str] = field(default_factory=list)
    rows: list[str] = field(default_factory=list)


def read_sections() -> list[Section]:
    """Parses sweep.txt."""
    sections: list[Section] = []
    for line in Path(__file__).with_suffix(".txt").read_text().splitlines():
        if line.startswith("["):
            sections.append(Section(line.strip("[]")))
        elif line.startswith("= "):
            sections[-1].setup.append(line[2:])
        elif line and not line.startswith(("#", "omit ")):
            sections[-1].rows.append(line)
    return sections


def expand(line: str, size: Size, connection: int) -> list[Command]:
    """The commands of a line. Keys keep their mark."""
    line = line.replace("<size>", str(size.elements)).replace("<middle>", str(size.elements // 2))
    line = re.sub(r"~(?=\w)", f"~{connection}:", line).replace("\\n", "\n")
    # Without this, shlex would take the quotes out of JSON.
    line = re.sub(r"(?<= )(\{\"\S*)", r"'\1'", line)
    value = "v" * size.value_bytes
    return [[value if word == "<value>" else word for word in shlex.split(command)] for command in line.split(" ; ")]


def as_script(client: Client, commands: Sequence[Command]) -> Command:
    """Loads a script that runs the commands, and returns its call."""
    keys = list(dict.fromkeys(word for command in commands for word in command if re.match(r"~\d", word)))
    values = list(dict.fromkeys(word for command in commands for word in command[1:] if word not in keys))
    names = {word: f"{table}[{place}]" for table, words in (("KEYS", keys), ("ARGV", values)) for place, word in enumerate(words, 1)}
    calls = [f"redis.call({', '.join([repr(name), *(names[word] for word in words)])})" for name, *words in commands]
    digest = client.string("SCRIPT", "LOAD", " ".join([*calls[:-1], "return", calls[-1]])).decode()
    return ["EVALSHA", digest, str(len(keys)), *keys, *values]


# From the commands of a row and the depth of pipelines, each form makes the packets of a lap. A packet is a list of commands.
FORMS: dict[str, Callable[[Client, list[Command], int], list[list[Command]]]] = {
    "alone": lambda _, row, depth: [[command] for command in row] * depth,
    "pipeline": lambda _, row, depth: [row * depth],
    "MULTI": lambda _, row, depth: [[["MULTI"], *row, ["EXEC"]] * depth],
    "script": lambda client, row, depth: [[as_script(client, row)] * depth],
}


def set_up(clients: Sequence[Client], section: Section, size: Size) -> None:
    """Replaces all data with that of the section."""
    clients[0].call("FLUSHALL")
    for connection, client in enumerate(clients):
        for line in section.setup:
            (command,) = expand(line, size, connection)
            numbers = range(size.elements if "%" in line else 1)
            client.send_all(encode(*(word.replace("%", str(number)) for word in command)) for number in numbers)


def sample(group: Group, row: str, size: Size, form: str, seconds: float) -> float:
    """The CPU time of one repetition of the row, in microseconds."""
    with ExitStack() as stack:
        clients = [stack.enter_context(group.leader.connect()) for _ in range(CONNECTIONS)]
        laps = [FORMS[form](client, expand(row, size, nth), size.depth) for nth, client in enumerate(clients)]
        steps = [[(b"".join(encode(*it) for it in packet), len(packet)) for packet in step] for step in zip(*laps, strict=True)]

        def run_lap() -> None:
            for step in steps:
                for client, (packet, _) in zip(clients, step, strict=True):
                    client.send(packet)
                for client, (_, replies) in zip(clients, step, strict=True):
                    for _ in range(replies):
                        client.reply()

        run_lap()
        before, end, count = group.cpu_seconds(), time.monotonic() + seconds, 0
        while count == 0 or time.monotonic() < end:
            run_lap()
            count += size.depth * CONNECTIONS
        return (group.cpu_seconds() - before) / count * 1e6


def measure(groups: Sequence[Group], row: str, size: Size, form: str, rounds: int, seconds: float) -> list[float]:
    """The median of each server, or NaN if it refuses the row in this form. TinyKV, which comes last, must accept the plain forms."""
    samples: list[list[float]] = [[] for _ in groups]
    for _ in range(rounds):
        for group, values in zip(groups, samples, strict=True):
            try:
                values.append(sample(group, row, size, form, seconds))
            except ReplyError as error:
                if group is groups[-1] and form in ("alone", "pipeline"):
                    raise RuntimeError(f"{row}: {error}") from error
                values.append(math.nan)
    return [median(values) for values in samples]


def sweep(groups: Sequence[Group], wanted: str, rounds: int, seconds: float) -> Iterator[tuple[str, list[list[float]]]]:
    """Yields the name of each row, and for each form the times of the servers."""
    for section in read_sections():
        rows = [row for row in section.rows if re.search(wanted, f"{section.name}: {row}")]
        for size in SIZES if rows else ():
            say(f"{section.name}, {size.name}")
            for group in groups:
                with ExitStack() as stack:
                    try:
                        set_up([stack.enter_context(group.leader.connect()) for _ in range(CONNECTIONS)], section, size)
                    except ReplyError as error:
                        if group is groups[-1]:
                            raise
                        say(f"{group.leader.contender.name} lacks this section: {error}")
                group.settle()
            for row in rows:
                yield f"`{row}`, {size.name}", [measure(groups, row, size, form, rounds, seconds) for form in FORMS]


def launch(stack: ExitStack, session: Session, memory_only: bool) -> list[Group]:
    """Starts the first rival, and TinyKV."""
    launcher, rival, tinykv = session.launcher, session.rivals[0], session.tinykv
    if not memory_only:
        return [stack.enter_context(launcher.single(it)) for it in (rival, tinykv)]
    modes = {it: (*WITHOUT_SYNC, *MEMORY_ONLY, "--read-leases", "yes") if it.is_tinykv else WITHOUT_SYNC for it in (rival, tinykv)}
    return [stack.enter_context(launcher.three(it, mode)) for it, mode in modes.items()]


def worst_ratio(times: Sequence[Sequence[float]]) -> float:
    """The highest ratio of any form, or 0 if the rival has no time."""
    return max((ours / theirs for theirs, ours in times if theirs > 0 and ours > 0), default=0)


def cell(theirs: float, ours: float) -> str:
    """The ratio, and in brackets TinyKV's time."""
    if math.isnan(ours):
        return "refused"
    return f"{NOTHING if math.isnan(theirs) else f'{divide(ours, theirs):.2f}'} ({ours:,.1f})"


def main() -> None:
    """Prints the table."""
    parser = arguments(__doc__, rounds=1)
    parser.add_argument("--rows", default="", metavar="REGEX", help="only rows whose section and text match, such as '^sets|ZADD'")
    parser.add_argument("--memory-only", action="store_true", help="three nodes in that mode, beside a primary with two replicas")
    parser.add_argument("--smoke", action="store_true", help="one lap of each row: shows only that it works")
    given = parser.parse_args()
    with start(given, given.smoke) as session, ExitStack() as stack:
        groups = launch(stack, session, given.memory_only)
        results = list(sweep(groups, given.rows, given.rounds, 0 if given.smoke else SAMPLE_SECONDS))
        print_head(f"CPU time: ratio to {session.rivals[0].name} (µs of {session.tinykv.name})", *FORMS)
        for name, times in sorted(results, key=lambda result: -worst_ratio(result[1])):
            print_row(name, *(cell(*each) for each in times))


if __name__ == "__main__":
    main()
