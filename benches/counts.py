#!/usr/bin/env python3
"""What one command costs in user space, as callgrind counts it: instructions, atomic operations, allocations and more.

Unlike times, these counts hardly depend on the machine's load. Fifty clients send together, and then wait for all replies.
"""

import re
import signal
import subprocess
from argparse import Namespace
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from comparison.contenders import Contender, find_program
from comparison.data import VALUE_BYTES
from comparison.redis_benchmark import CLIENTS
from comparison.servers import Server, until
from comparison.session import Session, arguments, positive, start
from comparison.tables import print_head, print_row
from comparison.wire import Client, encode
from comparison.workloads import MEMORY_ONLY, WITHOUT_SYNC

KEYS = 1_000
# With --cold, memory holds less than half of these keys. The commands name the oldest ones, each once.
COLD_KEYS = 300_000
COLD_MAXMEMORY = "16mb"
VALUE = "x" * VALUE_BYTES

# `{}` stands for a number. GET finds what SET has written.
SET, GET, HSET = ("SET", "key:{:012}", VALUE), ("GET", "key:{:012}"), ("HSET", "hash", "field:{:012}", VALUE)

# With --changes: small changes, most of them of long values.
SORTED_SET_SIZES = (500, 15_000)
LONG_STRING_BYTES = 500_000
ZINCRBY = "return redis.call('zincrby', KEYS[1], 1, ARGV[1])"
CHANGES = {
    "script with SET": ("EVAL", "return redis.call('set', KEYS[1], ARGV[1])", "1", "key:{:012}", VALUE),
    **{f"script with ZINCRBY in {size:,} members": ("EVAL", ZINCRBY, "1", f"set:{size}", "member:{}") for size in SORTED_SET_SIZES},
    "SETRANGE in 500 KB": ("SETRANGE", "string", "1{}00", "x"),
}

# The columns that are events of callgrind, and those that count the calls of functions with such names.
EVENTS = {"instructions": "Ir", "atomic operations": "Ge", "system calls": "sysCount"}
CALLS = {
    "allocations": r"^mi_(malloc|zalloc|realloc)(_aligned)?$",
    "clock reads": r"^clock_gettime|^__gettimeofday|clock_gettime_via_syscall$",
    "polls": r"^tokio::runtime::task::raw::poll$",
    "wake-ups": r"^tokio::runtime::task::waker::wake_by_(val|ref)$",
}
# Redis has no tasks, and its allocator is inlined.
ONLY_OF_TINYKV = ("allocations", "polls", "wake-ups")


def read_profile(path: Path) -> Counter[str]:
    """The totals of one dump, by column."""
    text = path.read_text()
    header = dict(re.findall(r"^(events|totals): (.*)$", text, re.MULTILINE))
    totals = dict(zip(header["events"].split(), map(int, header["totals"].split()), strict=False))
    counts = Counter({column: totals.get(event, 0) for column, event in EVENTS.items()})
    for function, calls in re.findall(r"^cfn=(.*)\ncalls=(\d+)", text, re.MULTILINE):
        counts.update({column: int(calls) for column, names in CALLS.items() if re.search(names, function)})
    # Only under callgrind does reading a clock enter the kernel.
    counts["system calls"] -= counts["clock reads"]
    return counts


def send(server: Server, clients: Sequence[Client], command: Sequence[str], keys: int, depth: int, laps: int) -> None:
    """Each client sends one pipeline in each lap. The server stands still meanwhile, so it finds all of them at once."""
    for lap in range(laps):
        server.process.send_signal(signal.SIGSTOP)
        for nth, client in enumerate(clients, lap * len(clients)):
            numbers = (number % keys for number in range(nth * depth, (nth + 1) * depth))
            client.send(b"".join(encode(*(word.format(number) for word in command)) for number in numbers))
        server.process.send_signal(signal.SIGCONT)
        for client in clients:
            for _ in range(depth):
                client.reply()


def control(server: Server, order: str) -> None:
    """Gives callgrind an order, and waits until it is carried out."""
    subprocess.run([find_program("callgrind_control"), order, str(server.process.pid)], check=True, capture_output=True)


def fill_disk(client: Client) -> None:
    """Writes the keys for --cold, and waits until most of them are only on disk."""
    # The search for expired keys on disk costs by the second, not by the command.
    client.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    client.send_all(encode("SET", f"key:{number:012}", VALUE) for number in range(COLD_KEYS))
    client.call("CONFIG", "SET", "maxmemory", COLD_MAXMEMORY)
    until("the keys leave memory", lambda: int(client.info("memory")["keys_in_memory"]) < COLD_KEYS // 2, pause_seconds=1)


def fill_long_values(client: Client) -> None:
    """Writes the keys for --changes."""
    for size in SORTED_SET_SIZES:
        client.send_all(encode("ZADD", f"set:{size}", number, f"member:{number}") for number in range(size))
    client.call("SETRANGE", "string", LONG_STRING_BYTES, "x")


def print_counts(session: Session, contender: Contender, profiles: Path, given: Namespace) -> None:
    """Prints a row for each command."""
    depth, laps, cold = given.depth, given.laps, given.cold
    keys = COLD_KEYS if cold else min(SORTED_SET_SIZES) if given.changes else KEYS
    commands = CHANGES if given.changes else {command[0]: command for command in ((GET, SET) if cold else (SET, GET, HSET))}
    profile = profiles / contender.name.replace(" ", "-")
    options = ("--tool=callgrind", "--collect-bus=yes", "--collect-systime=yes", "--compress-strings=no", "--separate-recs=1")
    wrapper = (str(find_program("valgrind")), *options, "--instr-atstart=no", f"--callgrind-out-file={profile}")
    # Under callgrind every command would be slow enough for the slow log.
    directives = ("--slowlog-log-slower-than", "100000000", "--enable-debug-command", "local")
    mode = (*WITHOUT_SYNC, *MEMORY_ONLY) if given.memory_only and contender.is_tinykv else ()
    launched = session.launcher.single(replace(contender, wrapper=wrapper), *directives, *mode)
    with launched as group, ExitStack() as stack:
        clients = [stack.enter_context(group.leader.connect()) for _ in range(CLIENTS)]
        if cold:
            fill_disk(clients[0])
        if given.changes:
            fill_long_values(clients[0])
        control(group.leader, "--instr=on")
        # A SET brings its key into memory, so the cold GET comes first.
        for dump, (name, command) in enumerate(commands.items(), 1):
            if not cold:
                send(group.leader, clients, command, keys, depth, KEYS // CLIENTS)
            control(group.leader, "--zero")
            send(group.leader, clients, command, keys, depth, laps)
            control(group.leader, "--dump")
            counts = read_profile(Path(f"{profile}.{dump}"))
            cells = {column: f"{counts[column] / (laps * CLIENTS * depth):,.1f}" for column in (*EVENTS, *CALLS)}
            if not contender.is_tinykv:
                cells |= dict.fromkeys(ONLY_OF_TINYKV, "")
            print_row(f"{name}, {contender.name}", *cells.values())


def main() -> None:
    """Prints the table."""
    parser = arguments(__doc__)
    parser.add_argument("--depth", type=positive, default=1, help="the commands of a pipeline (%(default)s)")
    parser.add_argument("--laps", type=positive, default=400, help="the pipelines that each client sends (%(default)s)")
    parser.add_argument("--cold", action="store_true", help="GET and SET of keys that are only on disk; only TinyKV has such keys")
    parser.add_argument("--changes", action="store_true", help="scripts, and small changes of long values")
    parser.add_argument("--memory-only", action="store_true", help="runs TinyKV in that mode")
    parser.add_argument("--profiles", type=Path, metavar="DIR", help="keeps the profiles in this directory, for callgrind_annotate")
    given = parser.parse_args()
    with start(given) as session:
        profiles = (given.profiles or session.launcher.directory()).absolute()
        profiles.mkdir(parents=True, exist_ok=True)
        print_head(f"per command at -P {given.depth}", *EVENTS, *CALLS)
        for contender in session.contenders:
            if contender.is_tinykv or not given.cold:
                print_counts(session, contender, profiles, given)


if __name__ == "__main__":
    main()
