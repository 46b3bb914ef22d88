"""Emulated cloud volumes with the latency, IOPS and bandwidth of AWS's gp3.

A volume is ext4 on a loop device. A small FUSE server holds the device's file in memory, and delays each request. So the journal of the
file system, the page cache and read-ahead are real. The emulation has no bursts and no outliers.

Each volume belongs to a process that runs this file. That process removes the volume when its standard input closes, so no mount or device
stays behind even if the benchmark is killed.
"""

import ctypes
import fcntl
import heapq
import os
import random
import select
import shutil
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

MB = 1 << 20

# Requests pass one queue at these rates. Each then takes LATENCY_MS, give or take 10 %, concurrently with the others.
IOPS = 3000
MB_PER_SECOND = 125
LATENCY_MS = 1

VOLUME_BYTES = 16 << 30
# The kernel's throttling of writes aims at a faster device, so it is off.
QUEUE_SETTINGS = {"max_sectors_kb": 256, "nr_requests": 32, "read_ahead_kb": 128, "rotational": 0, "wbt_lat_usec": 0}

# A killed server may keep its files open for a short time.
UNMOUNT_SECONDS = 60

# From linux/fuse.h. FORGET, INTERRUPT and BATCH_FORGET get no reply.
GETATTR, OPEN, READ, WRITE, INIT = 3, 14, 15, 16, 26
UNANSWERED = (2, 36, 42)
ASYNC_AND_LARGE_REQUESTS = 1 | 1 << 5 | 1 << 15 | 1 << 22
DIRECT_AND_PARALLEL_WRITES = 1 | 1 << 6
WRITE_HEADER_BYTES = 80
ENOSYS = -38
FIXED_REPLIES = {
    INIT: struct.pack("<4I2H2IH34x", 7, 38, 0, ASYNC_AND_LARGE_REQUESTS, 1024, 1024, MB, 1, 256),
    GETATTR: struct.pack("<Q8x2Q44x2I20x", 86400, 1, VOLUME_BYTES, 0o100600, 1),
    OPEN: struct.pack("<QI4x", 0, DIRECT_AND_PARALLEL_WRITES),
}

# From linux/loop.h.
LOOP_CTL_ADD, LOOP_CTL_REMOVE = 0x4C80, 0x4C81


def missing() -> list[str]:
    """What the volumes need, and this machine does not have."""
    found = {"root": os.geteuid() == 0}
    found |= {device: Path(device).exists() for device in ("/dev/fuse", "/dev/loop-control")}
    found |= {program: bool(shutil.which(program)) for program in ("losetup", "mkfs.ext4", "setpriv")}
    return [name for name, is_there in found.items() if not is_there]


@contextmanager
def volume(path: Path) -> Iterator[Path]:
    """Mounts an empty volume at `path`, which must not exist. Every process that uses it must end before this context does."""
    # In a session of its own, the owner survives a Ctrl-C.
    command = [sys.executable, "-I", __file__, str(path)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as owner:
        assert owner.stdout
        if not owner.stdout.readline():
            raise RuntimeError("cannot create an emulated volume")
        yield path
    if owner.returncode:
        raise RuntimeError(f"cannot remove the emulated volume at {path}")


def _serve(fuse: int) -> None:
    """Serves one file until it is unmounted. Like a cloud volume, it has no cache to flush."""
    backing, request, free_at = os.memfd_create("volume"), memoryview(bytearray(2 * MB)), 0.0
    os.truncate(backing, VOLUME_BYTES)
    due: list[tuple[float, int, bytes]] = []

    def reply(unique: int, body: bytes, error: int = 0) -> None:
        os.writev(fuse, [struct.pack("<IiQ", 16 + len(body), error, unique), body])

    # After an error, closing the device fails the requests that would otherwise wait forever.
    with open(fuse, "rb", buffering=0), suppress(OSError):
        while True:
            while due and due[0][0] <= time.monotonic():
                reply(*heapq.heappop(due)[1:])
            if not select.select([fuse], [], [], max(due[0][0] - time.monotonic(), 0) if due else None)[0]:
                continue
            arrived = time.monotonic()
            os.readv(fuse, [request])
            opcode, unique, offset, size = struct.unpack_from("<4xIQ32xQI", request)
            if opcode == READ:
                body = os.pread(backing, size, offset)
            elif opcode == WRITE:
                body = struct.pack("<I4x", os.pwrite(backing, request[WRITE_HEADER_BYTES:][:size], offset))
            else:
                if opcode not in UNANSWERED:
                    reply(unique, FIXED_REPLIES.get(opcode, b""), 0 if opcode in FIXED_REPLIES else ENOSYS)
                continue
            begins = max(free_at, arrived)
            free_at = begins + max(1 / IOPS, size / MB / MB_PER_SECOND)
            heapq.heappush(due, (begins + LATENCY_MS / 1000 * random.uniform(0.9, 1.1), unique, body))


def _run(*words: str | Path) -> None:
    subprocess.run(words, stdout=subprocess.DEVNULL, check=True)


def _mount_file(file: Path, undo: ExitStack) -> None:
    file.touch()
    undo.callback(file.unlink)
    fuse = os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={fuse},rootmode=100000,user_id=0,group_id=0,allow_other".encode()
    if ctypes.CDLL(None, use_errno=True).mount(b"volume", bytes(file), b"fuse", 0, options):
        raise OSError(ctypes.get_errno(), "cannot mount a FUSE file system")
    threading.Thread(target=_serve, args=(fuse,), daemon=True).start()
    undo.callback(_run, "umount", "--lazy", file)


def _attach(file: Path, undo: ExitStack) -> str:
    """Adds a new loop device, because an existing one would keep the settings of its queue."""
    control = os.open("/dev/loop-control", os.O_RDWR)
    number = fcntl.ioctl(control, LOOP_CTL_ADD, 1000 + os.getpid() % 1_000_000)
    undo.callback(fcntl.ioctl, control, LOOP_CTL_REMOVE, number)
    device = f"/dev/loop{number}"
    _run("losetup", "--direct-io=on", device, file)
    undo.callback(_run, "losetup", "--detach", device)
    for name, setting in QUEUE_SETTINGS.items():
        Path(f"/sys/block/loop{number}/queue/{name}").write_text(str(setting))
    return device


def _unmount(path: Path) -> None:
    deadline = time.monotonic() + UNMOUNT_SECONDS
    while subprocess.run(["umount", path], check=False, capture_output=True).returncode:
        if time.monotonic() > deadline:
            _run("umount", "--lazy", path)
            return
        time.sleep(0.2)


def _own(path: Path) -> None:
    """Creates the volume, prints a line, and removes the volume at the end of the input."""
    with ExitStack() as undo:
        file = path.with_suffix(".disk")
        _mount_file(file, undo)
        device = _attach(file, undo)
        _run("mkfs.ext4", "-q", "-E", "nodiscard,assume_storage_prezeroed=1", device)
        path.mkdir()
        undo.callback(path.rmdir)
        _run("mount", device, path)
        undo.callback(_unmount, path)
        with suppress(BrokenPipeError):
            os.write(sys.stdout.fileno(), b"ready\n")
        sys.stdin.read()


if __name__ == "__main__":
    _own(Path(sys.argv[1]))
