"""Tasks that outlive the call that has started them."""

import asyncio
import weakref
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar

T = TypeVar("T")

# The event loop keeps only weak references to tasks.
_running: set[asyncio.Task[Any]] = set()


def spawn(work: Coroutine[Any, Any, T], owner: object = None) -> asyncio.Task[T]:
    """Starts a task whose result may never be read. It is cancelled when its `owner` is garbage."""
    task = asyncio.create_task(work)
    _running.add(task)
    task.add_done_callback(_forget)
    if owner is not None:
        finalizer = weakref.finalize(owner, cancel_from_anywhere, task)
        task.add_done_callback(lambda _: finalizer.detach())
    return task


def _forget(task: asyncio.Task[Any]) -> None:
    _running.discard(task)
    if not task.cancelled():
        task.exception()


def cancel_from_anywhere(task: asyncio.Task[Any]) -> None:
    """The garbage collector runs on any thread, and also after the loop has ended."""
    if not task.get_loop().is_closed():
        task.get_loop().call_soon_threadsafe(task.cancel)


class PendingCall(Generic[T]):
    """A call that goes on when it is cancelled. The next one gets its result, so a cancelled `accept` loses nothing."""

    def __init__(self, start: Callable[[], Coroutine[Any, Any, T]]) -> None:
        self._start = start
        self._task: asyncio.Task[T] | None = None
        self._turn = asyncio.Lock()

    async def wait(self) -> T:
        async with self._turn:
            while True:
                task = self._task = self._task or spawn(self._start(), owner=self)
                if not task.done():
                    await asyncio.wait([task])
                self._task = None
                if not task.cancelled():
                    return task.result()

    def drop(self) -> asyncio.Task[T] | None:
        """Ends the call itself, and drops its result. Returns its task if that has yet to end."""
        task, self._task = self._task, None
        return task if task and task.cancel() else None

    async def cancel(self) -> None:
        if task := self.drop():
            await asyncio.wait([task])
