"""Lets a timeout end the wait for an event, but not the events. It would end a plain generator for good."""

from collections.abc import AsyncGenerator, Callable
from functools import partial, wraps
from typing import Any, ParamSpec, TypeVar

from ._tasks import PendingCall

P = ParamSpec("P")
T = TypeVar("T")


class ShieldedEvents(AsyncGenerator[T, None]):
    def __init__(self, events: AsyncGenerator[T, None]) -> None:
        self._events = events
        self._next = PendingCall(partial(_read_next, events))

    async def asend(self, value: None) -> T:
        return await self._next.wait()

    async def athrow(self, *error: Any) -> T:
        await self._next.cancel()
        return await self._events.athrow(*error)

    async def aclose(self) -> None:
        await self._next.cancel()
        await self._events.aclose()


async def _read_next(events: AsyncGenerator[T, None]) -> T:
    return await anext(events)


def shield_events(generate: Callable[P, AsyncGenerator[T, None]]) -> Callable[P, AsyncGenerator[T, None]]:
    @wraps(generate)
    def start(*args: P.args, **kwargs: P.kwargs) -> AsyncGenerator[T, None]:
        return ShieldedEvents(generate(*args, **kwargs))

    return start
