"""Finds the node that runs on this computer."""

import asyncio
import os
import re
import secrets
import sys
from pathlib import Path

from ._errors import Error

# The node counts all calls with this id as those of one program.
PROGRAM_ID = secrets.token_hex(16)


class SocketEndpoint:
    """The socket in a node's data directory."""

    def __init__(self, data_dir: Path) -> None:
        self.address = str(data_dir.absolute() / "neblo.sock")
        self.header = ("neblo-program", PROGRAM_ID)
        self.off_message = (
            f"no NEBLO node runs in {data_dir}: start yours with `neblo up`, "
            "found a circle with `neblo new NAME`, or try `neblo demo --circle`"
        )

    async def connect(self, protocol: asyncio.Protocol) -> None:
        await asyncio.get_running_loop().create_unix_connection(lambda: protocol, self.address)


class PortEndpoint:
    """The loopback port that a token names."""

    def __init__(self, token: str) -> None:
        parts = re.fullmatch(r"neblo-token:([0-9]{1,5}):[0-9A-Za-z]+", token.strip())
        if not parts or int(parts[1]) > 0xFFFF:
            raise Error("this is no token: copy all that `neblo grant` has printed")
        self.address = int(parts[1])
        self.header = ("authorization", f"Bearer {parts[0]}")
        self.off_message = f"no NEBLO node has port {self.address}: it is off, or all tokens were taken back"

    async def connect(self, protocol: asyncio.Protocol) -> None:
        await asyncio.get_running_loop().create_connection(lambda: protocol, "127.0.0.1", self.address)


Endpoint = SocketEndpoint | PortEndpoint


def find_endpoint(data_dir: str | os.PathLike[str] | None, token: str | None) -> Endpoint:
    if data_dir is None and token is None:
        data_dir = os.environ.get("NEBLO_DATA_DIR")
        token = os.environ.get("NEBLO_TOKEN")
    if token is not None:
        return PortEndpoint(token)
    if sys.platform == "win32":
        raise Error("on Windows, a Python program needs a token: run `neblo grant`, and set NEBLO_TOKEN")
    return SocketEndpoint(_find_only_node() if data_dir is None else Path(data_dir))


def _find_only_node() -> Path:
    """Returns the folder of the user's only circle. Among several, a guess could send a post to the wrong people."""
    folder = Path(os.environ.get("XDG_DATA_HOME", ""))
    if not folder.is_absolute():
        folder = Path.home() / ".local" / "share"
    used = [path for path in [folder / "neblo", *sorted(folder.glob("neblo-*"))] if (path / "identity").exists()]
    if len(used) > 1:
        raise Error(f"you are in several circles: set NEBLO_DATA_DIR to one of {', '.join(map(str, used))}")
    return used[0] if used else folder / "neblo"
