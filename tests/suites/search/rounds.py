"""The frame of each program: use_NAME.py FILE PORT...

A program repeats its round of work while search.sh kills nodes and moves slots. It prints "begun" after the first round. When FILE
exists, it does one more whole round, and prints "done". No error is retried.
"""

import signal
import sys
import time
from collections.abc import Callable
from itertools import count
from pathlib import Path

ENOUGH = Path(sys.argv[1])
# In a cluster these are two nodes, so a search must see what was written through another one.
# redis-py gives up after 5 s by default. On a busy machine an election can take longer.
WRITER, READER = (f"redis://127.0.0.1:{port}?socket_timeout=60" for port in (sys.argv[2], sys.argv[-1]))
# Leaves processor time to the servers.
PAUSE_S = 0.05


def same(found: object, expected: object) -> None:
    assert found == expected, f"found {found!r}, expected {expected!r}"


def repeat(summary: str, *parts: Callable[[int], None]) -> None:
    """Each part gets the number of the round, from 1 on."""
    for number in count(1):
        is_last = ENOUGH.exists()
        for part in parts:
            part(number)
        if number == 1:
            print("begun")
        if is_last:
            break
        time.sleep(PAUSE_S)
    print(f"done {summary} ({number} rounds)")
    # To search.sh, a program that ends by itself has failed.
    signal.pause()
