"""The drivers' verbs for streams, for the interfaces that hand out sockets."""

from abc import ABC, abstractmethod
from socket import socket
from typing import Any

BLOCK = 1 << 16
PERIOD = 251
PATTERN = bytes(at % PERIOD for at in range(BLOCK + PERIOD))
REQUEST = 100


class Stream:
    """Each byte is its position modulo `PERIOD`."""

    def __init__(self, carrier: socket) -> None:
        self.socket = carrier
        self.sent = 0
        self.received = 0

    def write(self, size: int) -> None:
        goal = self.sent + size
        while self.sent < goal:
            block = memoryview(PATTERN)[self.sent % PERIOD :][: min(BLOCK, goal - self.sent)]
            self.send_block(block)
            self.sent += len(block)

    def read(self, size: int) -> None:
        goal = self.received + size
        while self.received < goal and (block := self.receive_block()):
            assert PATTERN.startswith(block, self.received % PERIOD)
            self.received += len(block)

    def send_block(self, block: memoryview) -> None:
        self.socket.sendall(block)

    def receive_block(self) -> bytes:
        return self.socket.recv(BLOCK)

    def close(self) -> None:
        self.socket.close()


class SocketCaller(ABC):
    """Takes a driver's verbs as its methods."""

    stream: Stream

    def run(self, verb: str, **fields: object) -> Any:
        return getattr(self, verb)(**fields)

    @abstractmethod
    def open_stream(self) -> None: ...

    def write(self, size: int) -> None:
        self.stream.write(size)

    def read(self, size: int) -> None:
        self.stream.read(size)

    def count(self) -> dict[str, int]:
        return {"sent": self.stream.sent, "received": self.stream.received}

    def drop(self) -> None:
        self.stream.close()

    def request(self, size: int, text: str) -> None:
        for _ in range(size):
            if text == "new":
                self.drop()
                self.open_stream()
            self.write(REQUEST)
            self.read(REQUEST)
