"""The failures of calls."""

import logging
from typing import Any

# Gets the failures that no call can raise.
logger = logging.getLogger("neblo")


class Error(OSError):
    """A call has failed. `reason` names the cause, and `is_retryable` says whether the same call can succeed later.

    If a limit has refused the call, `retry_after` has the seconds to wait before the next try.
    """

    reason = "invalid"
    is_retryable = False
    retry_after: float | None = None


class NotRunning(Error):
    """No node runs, or it has stopped during the call."""

    reason = "not_running"
    is_retryable = True


class NodeTooOld(Error):
    """The node's release lacks this call or option."""

    reason = "node_too_old"


class Forbidden(Error):
    """The token is unknown, or does not allow this."""

    reason = "forbidden"


class LimitReached(Error):
    """The call has reached a limit of this program, the node or the circle. The message names it."""

    reason = "limit"


class NotFound(Error):
    """Nobody listens there, or that node is off."""

    reason = "not_found"


def create_error(reason: str, message: str, is_retryable: bool = False, retry_after: float | None = None) -> Error:
    kinds = {kind.reason: kind for kind in (NotRunning, Forbidden, LimitReached, NotFound)}
    error = kinds.get(reason, Error)(message)
    error.reason = reason
    error.is_retryable = is_retryable
    error.retry_after = retry_after
    return error


def decode_error(error: dict[str, Any]) -> Error:
    retry_after = error["retry_after_ms"] / 1000 if "retry_after_ms" in error else None
    return create_error(error.get("reason", "invalid"), error["message"], error.get("retryable", False), retry_after)
