"""Anonymous connections and posts through the NEBLO node that already runs on this computer.

Begin with `node = await neblo.find_node()`.
"""

from ._connection import Connection, ConnectionStats
from ._errors import Error, Forbidden, LimitReached, NodeTooOld, NotFound, NotRunning
from ._listener import Listener
from ._node import ListenerEvent, Node, State, find_node
from ._reader import Reader
from ._streams import Writer
from ._topics import CaughtUp, Post, Receipt, Topic, Withdrawn

__all__ = [
    "CaughtUp",
    "Connection",
    "ConnectionStats",
    "Error",
    "Forbidden",
    "LimitReached",
    "Listener",
    "ListenerEvent",
    "Node",
    "NodeTooOld",
    "NotFound",
    "NotRunning",
    "Post",
    "Reader",
    "Receipt",
    "State",
    "Topic",
    "Withdrawn",
    "Writer",
    "find_node",
]
