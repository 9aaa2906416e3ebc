"""Publishes a file through one running node, then finds and downloads it through another.

    python3 share.py DATA_DIR OTHER_DATA_DIR FILE FOLDER

openapi.json describes all calls.
"""

import http.client
import json
import socket
import sys
from collections.abc import Iterator
from pathlib import Path


def call(data_dir: str, route: str, request: dict) -> Iterator[dict]:
    """Posts a request to a node, and yields each line of its answer."""
    node = http.client.HTTPConnection("neblo")
    node.sock = socket.socket(socket.AF_UNIX)
    node.sock.connect(str(Path(data_dir, "neblo.sock")))
    node.request("POST", route, json.dumps(request), {"Content-Type": "application/json"})
    for line in node.getresponse():
        answer = json.loads(line)
        if problem := answer if answer.get("event") == "error" else answer.get("error"):
            sys.exit(f"{problem['message']}: {problem.get('hint', 'no next step is known')}")
        yield answer


def main(mine: str, theirs: str, file: str, folder: str) -> None:
    *_, published = call(mine, "/v1/publish", {"path": str(Path(file).resolve())})
    print("published", published["link"])
    for reason, names in published.get("left_out", {}).items():
        print(f"partly done, and held back: {', '.join(names)} ({reason})", file=sys.stderr)

    found = call(theirs, "/v1/search", {"query": Path(file).stem, "limit": 10, "timeout_ms": 5000})
    hits = [event for event in found if event["event"] == "hit"]
    if not hits:
        sys.exit("nothing was found")

    *_, done = call(theirs, "/v1/get", {"target": hits[0]["link"], "output": str(Path(folder).resolve())})
    print("downloaded", done["path"])


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    main(*sys.argv[1:])
