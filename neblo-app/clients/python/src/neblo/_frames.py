"""The frames on a stream's socket. A socket alone cannot tell an end from a break."""

from collections.abc import Iterator

# The headers of frames without data. A lower header is the length of the data that follows.
END = 1 << 24
ABORT = 2 << 24
REFUSE = 3 << 24
HEADER = 4
MAX_FRAME = 1 << 20


def encode_header(header: int) -> bytes:
    return header.to_bytes(HEADER, "big")


def encode_data(data: bytes | bytearray | memoryview) -> Iterator[bytes]:
    view = memoryview(data).cast("B")
    for start in range(0, len(view), MAX_FRAME):
        part = view[start : start + MAX_FRAME]
        yield encode_header(len(part)) + part


class Decoder:
    """Yields data as it comes, and the headers of all other frames."""

    def __init__(self) -> None:
        self._half_header = b""
        self._missing_data = 0

    def decode(self, chunk: bytes) -> Iterator[bytes | int]:
        chunk = self._half_header + chunk
        at = 0
        while len(chunk) - at >= (1 if self._missing_data else HEADER):
            if self._missing_data:
                data = chunk[at : at + self._missing_data]
                at += len(data)
                self._missing_data -= len(data)
                yield data
            else:
                header = int.from_bytes(chunk[at : at + HEADER], "big")
                at += HEADER
                if header < END:
                    self._missing_data = header
                else:
                    yield header
        self._half_header = chunk[at:]
