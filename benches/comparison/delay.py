"""A proxy that delays the bytes of a connection in both directions."""

import collections
import socket
import threading
import time

CHUNK_BYTES = 256 << 10

# The most chunks under way in one direction. Beyond that, the sender has to wait.
CHUNKS = 1024


class Delay:
    """Accepts at `port` and connects to `target`, both of this machine, until it is closed."""

    def __init__(self, port: int, target: int, seconds: float) -> None:
        self.target, self.seconds = target, seconds
        self.listener = socket.create_server(("127.0.0.1", port))
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        """Stops accepting. Open connections end with their processes."""
        # Closing alone does not wake the accepting thread.
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def _accept(self) -> None:
        while True:
            try:
                dialer, _ = self.listener.accept()
            except OSError:
                return
            try:
                acceptor = socket.create_connection(("127.0.0.1", self.target))
            except OSError:
                dialer.close()
                continue
            for end in (dialer, acceptor):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            _Direction(dialer, acceptor, self.seconds)
            _Direction(acceptor, dialer, self.seconds)


class _Direction:
    """One direction of a connection: one thread receives, and another one sends each chunk when it is due."""

    def __init__(self, source: socket.socket, sink: socket.socket, seconds: float) -> None:
        self.source, self.sink, self.seconds = source, sink, seconds
        self.chunks: collections.deque[tuple[float, bytes]] = collections.deque()
        self.changed = threading.Condition()
        for work in (self._receive, self._send):
            threading.Thread(target=work, daemon=True).start()

    def _receive(self) -> None:
        chunk = None
        while chunk != b"":
            try:
                chunk = self.source.recv(CHUNK_BYTES)
            except OSError:
                chunk = b""
            with self.changed:
                self.changed.wait_for(lambda: len(self.chunks) < CHUNKS)
                self.chunks.append((time.monotonic() + self.seconds, chunk))
                self.changed.notify_all()

    def _send(self) -> None:
        while True:
            with self.changed:
                self.changed.wait_for(lambda: self.chunks)
                due, chunk = self.chunks.popleft()
                self.changed.notify_all()
            if (left := due - time.monotonic()) > 0:
                time.sleep(left)
            try:
                if not chunk:
                    self.sink.shutdown(socket.SHUT_WR)
                    return
                self.sink.sendall(chunk)
            except OSError:
                self.source.close()
                return
