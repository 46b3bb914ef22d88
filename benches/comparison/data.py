"""Encoded commands that fill a server. Keys and elements have the names that redis-benchmark uses."""

import os
from collections.abc import Callable, Iterable, Iterator

from .wire import Word, encode

# Returns the commands that store a number of keys or elements.
Load = Callable[[int], Iterable[bytes]]

VALUE_BYTES = 64
VALUE = os.urandom(VALUE_BYTES // 2).hex()

# redis-benchmark replaces this word with a random number of twelve digits, and `numbered` with a running one.
NUMBER = "__rand_int__"
KEY = f"key:{NUMBER}"
ELEMENT = f"element:{NUMBER}"

ELEMENTS_PER_COMMAND = 500

# A prime: multiplying by it shuffles the numbers below a count.
SHUFFLE = 7_919


def key_name(number: int) -> bytes:
    """The name of the key with this number."""
    return b"key:%012d" % number


def element(number: int) -> bytes:
    """The name of the member or field with this number."""
    return b"element:%012d" % number


def random_text(length: int) -> str:
    """Text that RDB's compression does not shrink."""
    return os.urandom(length // 2).hex()


def chunks(count: int, size: int = ELEMENTS_PER_COMMAND) -> Iterator[range]:
    """The numbers below `count`, `size` at a time."""
    return (range(start, min(start + size, count)) for start in range(0, count, size))


def numbered(*words: Word) -> Load:
    """One command for each number. It is encoded once, so that Python keeps up with the server."""
    pieces = encode(*words).split(NUMBER.encode())
    return lambda count: ((b"%012d" % number).join(pieces) for number in range(count))


def in_bulk(head: Iterable[Word], words_of: Callable[[int], Iterable[Word]]) -> Load:
    """Commands that begin with `head` and go on with the words of many numbers."""
    return lambda count: (encode(*head, *[word for number in chunk for word in words_of(number)]) for chunk in chunks(count))


def strings(count: int) -> Iterable[bytes]:
    """Keys, each written by a SET."""
    return numbered("SET", KEY, VALUE)(count)


def strings_in_bulk(count: int) -> Iterable[bytes]:
    """The same keys, written by MSET."""
    return in_bulk(["MSET"], lambda number: (key_name(number), VALUE))(count)


def one_list(key: str) -> Load:
    """A list of values."""
    return in_bulk(["RPUSH", key], lambda _: (VALUE,))


def one_set(key: str) -> Load:
    """A set of members."""
    return in_bulk(["SADD", key], lambda number: (element(number),))


def one_hash(key: str) -> Load:
    """A hash of fields and values."""
    return in_bulk(["HSET", key], lambda number: (element(number), VALUE))


def one_sorted_set(key: str) -> Load:
    """A sorted set whose scores are the members' numbers, shuffled."""
    return lambda count: in_bulk(["ZADD", key], lambda number: (number * SHUFFLE % count, element(number)))(count)


def one_stream(key: str) -> Load:
    """A stream with the ids 0-1, 1-1, 2-1 and so on."""
    return numbered("XADD", key, f"{NUMBER}-1", "field", VALUE)
