"""Posts to everybody in the circle, without a name or address on the post."""

from base64 import b64decode, b64encode
from collections.abc import AsyncGenerator
from contextlib import aclosing, closing
from dataclasses import dataclass, field
from datetime import datetime, timezone

from ._discovery import Endpoint
from ._errors import NotRunning
from ._events import shield_events
from ._http import Call, Json, ask, ask_once, subscribe


@dataclass(frozen=True)
class Post:
    """A post has appeared. Any member may have written its payload."""

    id: str
    payload: bytes
    appeared_at: datetime
    expires_at: datetime
    cursor: str


@dataclass(frozen=True)
class Withdrawn:
    """Its author has withdrawn the post with this id."""

    id: str
    cursor: str


@dataclass(frozen=True)
class CaughtUp:
    """The reader has had all that the members online had. It comes again after each time that the node was behind."""

    cursor: str


@dataclass(frozen=True)
class Receipt:
    """Says that the circle has a post. Its `withdrawal_token` proves who wrote that, so keep it secret."""

    id: str
    withdrawal_token: str = field(repr=False)
    appears_at: datetime
    expires_at: datetime
    has_second_copy: bool


class Topic:
    """A named topic. Any member can read it, and sees who is online when a post appears."""

    def __init__(self, endpoint: Endpoint, name: str, allow_weak: bool) -> None:
        self._endpoint = endpoint
        self._name = name
        self._allow_weak = allow_weak

    async def post(self, payload: bytes | str) -> Receipt:
        """Posts up to 8 KiB, and returns once two computers have the post. It stays for 30 days.

        After a failure or a timeout, the post may still appear. Call again with the same payload, from this process
        or with the same token. It doubles only if your node or your process has died just as the receipt left.
        """
        return await self._send_post(payload, later=False)

    async def post_later(self, payload: bytes | str) -> Receipt:
        """Hands a post to a holder, such as a keeper, for the next batch. The holder sees who is online now."""
        return await self._send_post(payload, later=True)

    async def withdraw(self, withdrawal_token: str) -> None:
        """Withdraws a post at once."""
        await self._send("/v1/topics/withdraw", withdrawal_token=withdrawal_token)

    async def withdraw_later(self, withdrawal_token: str) -> datetime:
        """Withdraws a post with the next batch, and returns the time of that."""
        answer = await self._send("/v1/topics/withdraw", withdrawal_token=withdrawal_token, later=True)
        return _to_time(answer["disappears_at"])

    async def list_posts(self) -> list[Post]:
        """Returns the posts that the node has now. It waits for no other member, so the newest may be missing."""
        posts = []
        with closing(await Call.start(self._endpoint, "/v1/topics/list", {"topic": self._name})) as call:
            while (event := await call.read_event())["event"] != "end":
                if isinstance(post := _decode_event(event), Post):
                    posts.append(post)
        return posts

    @shield_events
    async def read(self, cursor: str | None = None) -> AsyncGenerator[Post | Withdrawn | CaughtUp, None]:
        """Yields what the node has, and then what comes. With the `cursor` of an earlier event, it begins behind that.

        It waits while the node is off. After a crash of the node, it may yield the last posts again.
        """
        request = {"topic": self._name, "cursor": cursor}
        async with aclosing(subscribe(self._endpoint, "/v1/topics/read", request)) as events:
            async for event in events:
                if not isinstance(event, NotRunning) and (decoded := _decode_event(event)):
                    request["cursor"] = decoded.cursor
                    yield decoded

    async def _send_post(self, payload: bytes | str, later: bool) -> Receipt:
        encoded = b64encode(payload.encode() if isinstance(payload, str) else payload).decode()
        answer = await ask_once(self._endpoint, "/v1/topics/post", self._write_request(payload=encoded, later=later))
        times = _to_time(answer["appears_at"]), _to_time(answer["expires_at"])
        return Receipt(answer["id"], answer["withdrawal_token"], *times, answer["has_second_copy"])

    async def _send(self, path: str, **fields: object) -> Json:
        return dict(await ask(self._endpoint, path, self._write_request(**fields)))

    def _write_request(self, **fields: object) -> Json:
        return {"topic": self._name, "allow_weak": self._allow_weak, **fields}


def _decode_event(event: Json) -> Post | Withdrawn | CaughtUp | None:
    match event["event"]:
        case "posted":
            times = _to_time(event["appeared_at"]), _to_time(event["expires_at"])
            return Post(event["id"], b64decode(event["payload"]), *times, event["cursor"])
        case "withdrawn":
            return Withdrawn(event["id"], event["cursor"])
        case "caught_up":
            return CaughtUp(event["cursor"])
    return None


def _to_time(seconds: int) -> datetime:
    return datetime.fromtimestamp(seconds, timezone.utc)
