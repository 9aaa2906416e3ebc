"""Lets httpx call a service. It needs the package `httpx`."""

import asyncio
from collections.abc import Awaitable
from functools import partial
from ssl import SSLContext
from typing import Any, Literal, TypeVar

import httpcore
import httpx

from ._connection import Connection
from ._dialer import Dialer
from ._node import Node
from ._reader import Reader
from ._streams import Writer

__all__ = ["ServiceTransport", "Transport"]

T = TypeVar("T")

# The defaults of httpx.
MAX_STREAMS = 100
KEEPALIVE_SECONDS = 5


class Transport(httpx.AsyncHTTPTransport):
    """Sends all requests of an `httpx.AsyncClient` over one connection, whatever host they name.

    So no redirect leads elsewhere. It leaves out the default `User-Agent`, which has a version.
    All requests fail once that connection has ended. `ServiceTransport` dials again.
    """

    def __init__(self, connection: Connection, *, verify: SSLContext | None = None) -> None:
        # The base class has no other field, and no parameter for a backend.
        self._pool = httpcore.AsyncConnectionPool(
            ssl_context=verify,
            max_connections=MAX_STREAMS,
            keepalive_expiry=KEEPALIVE_SECONDS,
            network_backend=_Backend(connection),
        )

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        if request.headers.get("user-agent", "").startswith("python-httpx/"):
            del request.headers["user-agent"]
        try:
            return await super().handle_async_request(request)
        except httpx.TransportError as error:
            # The pool of httpcore drops the cause, which `_run` has also put into the arguments.
            match getattr(error.__cause__, "args", ()):
                case [OSError() as cause]:
                    raise error from cause
            raise


class ServiceTransport(Transport):
    """Sends all requests of an `httpx.AsyncClient` to one service, whatever host they name. It repeats none of them.

    It dials at the first request, and again when the connection has ended or lost its path.
    So it outlives a restart of the service, and of either node. `pause` and `resume_timeout` are those of `Node.dial`.
    """

    def __init__(
        self,
        node: Node,
        address: str,
        *,
        pause: Literal["new-callers", "all-traffic"] | None = None,
        resume_timeout: float | None = None,
        verify: SSLContext | None = None,
    ) -> None:
        self._dialer = Dialer(partial(node.dial, address, pause=pause, resume_timeout=resume_timeout))
        self._pool = httpcore.AsyncConnectionPool(
            ssl_context=verify,
            max_connections=MAX_STREAMS,
            # An idle stream could belong to a dead connection, and a new stream costs no round trip.
            max_keepalive_connections=0,
            network_backend=_Backend(self._dialer),
        )

    async def aclose(self) -> None:
        self._dialer.close()
        await super().aclose()

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


class _Backend(httpcore.AsyncNetworkBackend):
    def __init__(self, source: Connection | Dialer) -> None:
        self._source = source

    async def connect_tcp(self, host: str, port: int, timeout: float | None = None, *_: Any, **__: Any) -> "_Stream":
        opening = self._source.open_stream()
        return _Stream(*await _run(opening, timeout, httpcore.ConnectTimeout, httpcore.ConnectError))


class _Stream(httpcore.AsyncNetworkStream):
    def __init__(self, reader: Reader, writer: Writer) -> None:
        self._reader = reader
        self._writer = writer

    async def read(self, max_bytes: int, timeout: float | None = None) -> bytes:
        return await _run(self._reader.read(max_bytes), timeout, httpcore.ReadTimeout, httpcore.ReadError)

    async def write(self, buffer: bytes, timeout: float | None = None) -> None:
        async def send() -> None:
            self._writer.write(buffer)
            await self._writer.drain()

        await _run(send(), timeout, httpcore.WriteTimeout, httpcore.WriteError)

    async def start_tls(
        self, ssl_context: SSLContext, server_hostname: str | None = None, timeout: float | None = None
    ) -> "_Stream":
        starting = self._writer.start_tls(ssl_context, server_hostname=server_hostname)
        await _run(starting, timeout, httpcore.ConnectTimeout, httpcore.ConnectError)
        return self

    async def aclose(self) -> None:
        # Bytes that still wait belong to a request that httpx has given up.
        if self._writer._frames.get_write_buffer_size():
            self._writer.reset()
        else:
            self._writer._frames.close()

    def get_extra_info(self, info: str) -> Any:
        if info == "is_readable":
            return self._reader._eof or bool(self._reader._buffer)
        return self._writer.get_extra_info(info)


async def _run(call: Awaitable[T], timeout: float | None, too_slow: type[Exception], failed: type[Exception]) -> T:
    try:
        return await asyncio.wait_for(call, timeout)
    except asyncio.TimeoutError as error:
        raise too_slow(error) from error
    except OSError as error:
        raise failed(error) from error
