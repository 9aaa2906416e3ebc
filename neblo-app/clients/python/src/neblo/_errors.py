"""The failures of calls."""

import logging
from typing import Any

# Gets the failures that no call can raise.
logger = logging.getLogger("neblo")


class Error(OSError):
    """A call has failed. `reason` names the cause, and `is_retryable` says whether the same call can succeed later."""

    reason = "invalid"
    is_retryable = False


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
    """This program has reached one of its limits."""

    reason = "limit"


class NotFound(Error):
    """Nobody listens there, or that node is off."""

    reason = "not_found"


def create_error(reason: str, message: str, is_retryable: bool = False) -> Error:
    kinds = {kind.reason: kind for kind in (NotRunning, Forbidden, LimitReached, NotFound)}
    error = kinds.get(reason, Error)(message)
    error.reason = reason
    error.is_retryable = is_retryable
    return error


def decode_error(error: dict[str, Any]) -> Error:
    return create_error(error.get("reason", "invalid"), error["message"], error.get("retryable", False))
