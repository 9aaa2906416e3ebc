"""The entry to all calls."""

import asyncio
import os
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass
from typing import Literal

from ._connection import Connection, request_connection
from ._discovery import Endpoint, find_endpoint
from ._errors import NotRunning
from ._events import shield_events
from ._http import Json, ask, subscribe
from ._listener import Listener, start_listener
from ._topics import Topic

# Seconds for the first answer. The system still accepts connections for a suspended node.
GREETING_TIMEOUT = 30


@dataclass(frozen=True)
class State:
    """How the node is doing. As text, it says what is missing, and what helps.

    `kind` is `not_running`, `joining`, `too_few_people`, `catching_up`, `ready`, `circle_full`, `code_refused` or
    `removed`. Later releases may add kinds.
    """

    kind: str
    message: str
    people: int | None = None
    computers: int | None = None

    def __str__(self) -> str:
        return self.message


@dataclass(frozen=True)
class ListenerEvent:
    """The catalogue lists a listener, or does not any more."""

    kind: Literal["added", "removed"]
    address: str


class Node:
    """The node that runs on this computer. `find_node` returns it. It stays usable when the node restarts."""

    def __init__(self, endpoint: Endpoint, allow_weak: bool) -> None:
        self._endpoint = endpoint
        self._allow_weak = allow_weak

    async def dial(
        self,
        address: str,
        *,
        pause: Literal["new-callers", "all-traffic"] | None = None,
        resume_timeout: float | None = None,
    ) -> Connection:
        """Opens a connection to a listener's address, or to the link of an exposed port.

        The node gives up after a minute at most.
        A connection that has lost its path waits `resume_timeout` seconds for another one, by default 15 minutes.
        While fewer than four people are online, it opens no new stream, unless the user trusts them all.
        `pause` stops its new streams or all its traffic then, whatever the user has agreed to.
        """
        request = {"address": address, **self._write_options(resume_timeout)}
        if pause:
            request["pause"] = pause
        return await request_connection(self._endpoint, "/v1/dial", request)

    async def listen(
        self,
        name: str,
        *,
        unlisted: bool = False,
        pause: Literal["new-callers", "all-traffic"] | None = None,
        resume_timeout: float | None = None,
    ) -> Listener:
        """Listens under a name, and returns at once. The address stays the same when the program or the node restarts.

        Every member can read the name and dial it, unless it is `unlisted`. While fewer than four people are online,
        a caller could identify the listener. So it takes no new caller then, unless the user trusts them all.
        `pause` stops its new callers or all its traffic then, whatever the user has agreed to.
        If the circle does not list it yet, members see it appear. Right after your node has joined, that points to you.
        """
        request = {"name": name, "unlisted": unlisted, "pause": pause, **self._write_options(resume_timeout)}
        return await start_listener(self._endpoint, request)

    @shield_events
    async def watch_listeners(self, name: str) -> AsyncGenerator[ListenerEvent, None]:
        """Yields all listeners of a name, and then each change. A listed one may be off.

        When the node stops, all are removed. They are added again after its restart.
        """
        listed: set[str] = set()
        async with aclosing(subscribe(self._endpoint, "/v1/listeners/watch", {"name": name})) as events:
            async for event in events:
                if isinstance(event, NotRunning):
                    while listed:
                        yield ListenerEvent("removed", listed.pop())
                elif event["event"] == "added":
                    listed.add(event["address"])
                    yield ListenerEvent("added", event["address"])
                elif event["event"] == "removed":
                    listed.discard(event["address"])
                    yield ListenerEvent("removed", event["address"])

    def topic(self, name: str) -> Topic:
        """Returns the topic with this name. The call sends nothing."""
        return Topic(self._endpoint, name, self._allow_weak)

    @shield_events
    async def states(self) -> AsyncGenerator[State, None]:
        """Yields the node's state now, and then each change."""
        async with aclosing(subscribe(self._endpoint, "/v1/states", {"allow_weak": self._allow_weak})) as events:
            async for event in events:
                if isinstance(event, NotRunning):
                    yield State("not_running", str(event))
                else:
                    yield State(event["event"], event["message"], event["people"], event["computers"])

    def _write_options(self, resume_timeout: float | None) -> Json:
        milliseconds = None if resume_timeout is None else round(resume_timeout * 1000)
        return {"allow_weak": self._allow_weak, "resume_timeout_ms": milliseconds}


async def find_node(
    data_dir: str | os.PathLike[str] | None = None, *, token: str | None = None, allow_weak: bool = False
) -> Node:
    """Returns the running node, or raises `NotRunning` or `NodeTooOld`.

    Without arguments, it takes `NEBLO_TOKEN`, or else `NEBLO_DATA_DIR`, or else the user's only circle.
    `allow_weak` lets calls go on among fewer than four people, who can then tell what you do. Ask your user first.
    A call then trusts the members that the node knows when it begins, and nobody who joins later.
    """
    endpoint = find_endpoint(data_dir, token)
    try:
        await asyncio.wait_for(ask(endpoint, "/v1/framework", None), GREETING_TIMEOUT)
    except asyncio.TimeoutError as error:
        raise NotRunning("the NEBLO node does not answer: is it suspended?") from error
    return Node(endpoint, allow_weak)
