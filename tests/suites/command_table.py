"""Compares the flags and ACL categories of all commands that TinyKV shares with Redis.

Usage: command_table.py TINYKV REDIS
"""

import contextlib
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import redis

# Redis puts these in no ACL category. See docs/vector-sets.md.
VECTOR_SETS = {
    *("vadd", "vcard", "vdim", "vemb", "vgetattr", "vinfo", "vismember"),
    *("vlinks", "vrandmember", "vrange", "vrem", "vsetattr", "vsim"),
}
MIN_SHARED = 390
START_SECONDS = 60


def read_table(program):
    """Starts a server, and returns the flags and categories of each of its commands and subcommands."""
    with tempfile.TemporaryDirectory() as directory:
        socket = str(Path(directory) / "socket")
        options = ["--port", "0", "--unixsocket", socket, "--dir", directory]
        with subprocess.Popen([program, *options], stdout=subprocess.DEVNULL) as server:
            try:
                rows = ask_for_commands(socket)
            finally:
                server.kill()
    return {it[0].lower(): {*it[2], *it[6]} for row in rows for it in (row, *row[9])}


def ask_for_commands(socket):
    client = redis.Redis(unix_socket_path=socket, protocol=2, decode_responses=True)
    client.response_callbacks.clear()
    deadline = time.monotonic() + START_SECONDS
    while time.monotonic() < deadline:
        with contextlib.suppress(redis.ConnectionError):
            return client.execute_command("COMMAND")
        time.sleep(0.05)
    sys.exit("the server does not answer")


def main():
    ours, theirs = (read_table(program) for program in sys.argv[1:])
    shared = sorted(ours.keys() & theirs.keys() - VECTOR_SETS)
    different = [name for name in shared if ours[name] != theirs[name]]
    for name in different:
        print(f"{name}: only TinyKV has {ours[name] - theirs[name]}, only Redis has {theirs[name] - ours[name]}")
    print(f"{len(shared) - len(different)} of {len(shared)} commands have the flags and ACL categories of Redis")
    sys.exit(bool(different) or len(shared) < MIN_SHARED)


if __name__ == "__main__":
    main()
