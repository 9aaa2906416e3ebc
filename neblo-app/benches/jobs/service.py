"""The far end of streams: a server whose answer each job chooses."""

import threading
from collections.abc import Callable
from contextlib import suppress
from socket import IPPROTO_TCP, TCP_NODELAY, socket
from socketserver import BaseRequestHandler, ThreadingTCPServer
from typing import Any

from streams import BLOCK, Stream


def echo(caller: socket) -> None:
    while block := caller.recv(BLOCK):
        caller.sendall(block)


def send(size: int, caller: socket) -> None:
    Stream(caller).write(size)


def receive(size: int, caller: socket) -> None:
    """Confirms with one byte that all bytes were right."""
    stream = Stream(caller)
    stream.read(size)
    if stream.received == size:
        stream.write(1)


def take_upload(size: int, caller: socket) -> None:
    """Answers a request of HTTP with the length of its body, and ignores `Expect`."""
    with caller.makefile("rb") as request:
        while request.readline().strip():
            pass
        answer = b"%d" % len(request.read(size))
    caller.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(answer), answer))


class Service(ThreadingTCPServer):
    daemon_threads = True
    block_on_close = False
    link: str
    address: str

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), BaseRequestHandler)
        self.port = self.server_address[1]
        self.answer: Callable[[socket], None] = echo
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def finish_request(self, request: Any, client_address: Any) -> None:
        request.setsockopt(IPPROTO_TCP, TCP_NODELAY, True)
        with suppress(ConnectionError):
            self.answer(request)

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()
