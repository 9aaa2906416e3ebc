"""Serves an ASGI app, such as one of FastAPI. It needs the packages `uvicorn` and `wsproto`."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, NoReturn

import uvicorn

from ._listener import Listener
from ._sigterm import defer_sigterm

__all__ = ["serve"]

# Seconds for the last requests. A caller must not be able to keep the program from ending.
SHUTDOWN_TIMEOUT = 5


async def serve(listener: Listener, app: Callable[..., Any]) -> NoReturn:
    """Serves HTTP and WebSockets until it is cancelled, and runs the app's lifespan. It opens no port.

    It sends neither `Date` nor `Server`. Each caller has the address 192.0.2.1, whatever `X-Forwarded-For` says.
    If the app fails to start, it raises `RuntimeError`, whose cause is the app's exception.

    SIGTERM closes the listener, runs the app's shutdown, and then ends the process.
    If your program has its own handler for that signal, cancel this call from there.
    """
    config = uvicorn.Config(
        app,
        # The package `websockets` puts the time into each refusal.
        ws="wsproto",
        date_header=False,
        server_header=False,
        proxy_headers=False,
        access_log=False,
        log_config=None,
        timeout_graceful_shutdown=SHUTDOWN_TIMEOUT,
    )
    config.load()
    server = uvicorn.Server(config)
    server.lifespan = config.lifespan_class(config)
    async with defer_sigterm(listener.close):
        await _start_app(server)
        shared = {"config": config, "server_state": server.server_state, "app_state": server.lifespan.state}
        try:
            await listener.serve_protocol(partial(config.http_protocol_class, **shared))
        finally:
            await server.shutdown()


async def _start_app(server: uvicorn.Server) -> None:
    app = server.config.loaded_app
    cause: Exception | None = None

    async def run_lifespan(*arguments: Any) -> None:
        nonlocal cause
        try:
            await app(*arguments)
        except Exception as error:
            cause = error
            raise

    server.config.loaded_app = run_lifespan
    # After a failure, uvicorn ends the whole process or only sets a flag, depending on its version.
    with suppress(SystemExit):
        await server.startup(sockets=[])
    server.config.loaded_app = app
    if server.lifespan.should_exit:
        raise RuntimeError("the app has failed to start") from cause
