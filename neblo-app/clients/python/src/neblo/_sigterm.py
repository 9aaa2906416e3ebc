"""Lets servers shut down before SIGTERM ends the process."""

import asyncio
import os
import signal
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial

# Each of these calls tells one running server to stop.
_stoppers: set[Callable[[], object]] = set()
_has_signal_come = False


@asynccontextmanager
async def defer_sigterm(stop: Callable[[], None]) -> AsyncIterator[None]:
    """Calls `stop` at SIGTERM. The signal then ends the process once all such blocks have ended.

    A program that handles or ignores the signal keeps its choice. Only the main thread can handle signals.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    stopper = partial(asyncio.get_running_loop().call_soon_threadsafe, stop)
    _stoppers.add(stopper)
    if _has_signal_come:
        stopper()
    elif signal.getsignal(signal.SIGTERM) is signal.SIG_DFL:
        signal.signal(signal.SIGTERM, _stop_servers)
    try:
        yield
    finally:
        _stoppers.remove(stopper)
        if not _stoppers:
            _remove_handler()
        if _has_signal_come:
            await _end_process()


def _stop_servers(*_: object) -> None:
    global _has_signal_come
    _has_signal_come = True
    # A second signal ends the process at once.
    _remove_handler()
    for stopper in _stoppers:
        stopper()


def _remove_handler() -> None:
    if signal.getsignal(signal.SIGTERM) is _stop_servers:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)


async def _end_process() -> None:
    if _stoppers:
        # The last server ends the process. If this one returned, the program might cancel the others' shutdown.
        await asyncio.Event().wait()
    # A handler that the program has set since then may have passed the signal on to this module.
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.raise_signal(signal.SIGTERM)
    # The first process of a container survives that.
    raise SystemExit(128 + signal.SIGTERM)


# A forked worker runs no server, so SIGTERM must end it as usual.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_remove_handler)
