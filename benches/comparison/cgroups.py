"""Caps the memory of servers with control groups. The cap includes the page cache of a server's files. Needs root."""

import re
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from .contenders import Contender, find_program

# The arguments are a folder and the server's command, whose third word is its port. So a restarted server returns to its group.
ENTER = """group=$0/$3
mkdir -p "$group"
echo {cap_mb}M >"$group/memory.limit_in_bytes"
echo 0 >"$group/memory.swappiness"
echo $$ >"$group/cgroup.procs"
exec "$@"
"""


@contextmanager
def capped(contender: Contender, cap_mb: int) -> Iterator[Contender]:
    """Yields a contender whose servers each get a group. They must end before this context does."""
    own = re.search(r":memory:/(.*)", Path("/proc/self/cgroup").read_text())
    if not own:
        # In cgroup v2, a group with processes cannot have capped groups below it. So systemd makes them.
        limits = (f"--property=MemoryMax={cap_mb}M", "--property=MemorySwapMax=0")
        yield replace(contender, wrapper=(str(find_program("systemd-run")), "--scope", "--quiet", "--collect", *limits))
        return
    folder = Path(tempfile.mkdtemp(prefix="tinykv-", dir=Path("/sys/fs/cgroup/memory", own[1])))
    try:
        yield replace(contender, wrapper=("sh", "-ec", ENTER.format(cap_mb=cap_mb), str(folder)))
    finally:
        for group in [*filter(Path.is_dir, folder.iterdir()), folder]:
            group.rmdir()
