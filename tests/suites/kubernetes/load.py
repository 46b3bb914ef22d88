"""A plain client of the Service that writes all the time, and checks what was acknowledged."""

import itertools
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

import redis

from release import Release

# Enough for every Region to have some.
LISTS = 64


@contextmanager
def checked_load(release: Release, longest_wait_s: float = 10) -> Iterator[None]:
    """At its end, each acknowledged write is there once, and in its order."""
    connection = release.connect(password=release.secret("password"))
    keys = [f"load:{time.time()}:{number}" for number in range(LISTS)]
    acknowledged, errors, times, done = set(), Counter(), [time.monotonic()], Event()

    def write() -> None:
        for number in itertools.count():
            if done.wait(0.02):
                return
            try:
                connection.send_command("RPUSH", keys[number % LISTS], number)
                connection.read_response()
                acknowledged.add(number)
                times.append(time.monotonic())
            except redis.RedisError as error:
                errors[str(error)[:50]] += 1
                connection.disconnect()

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            done.set()
            writer.result()
    wait = max(after - before for before, after in itertools.pairwise([*times, time.monotonic()]))
    print(f"load: {len(acknowledged)} writes, longest wait {wait:.1f} s, errors {dict(errors)}")
    assert acknowledged and wait < longest_wait_s
    for key in keys:
        connection.send_command("LRANGE", key, 0, -1)
        numbers = [number for number in map(int, connection.read_response()) if number in acknowledged]
        assert numbers == sorted(number for number in acknowledged if keys[number % LISTS] == key)
    connection.disconnect()
