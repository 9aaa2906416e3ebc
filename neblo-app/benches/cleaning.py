#!/usr/bin/env python3
"""Times `neblo publish` of a folder of photos beside `exiftool -all=`. Needs exiftool and ffmpeg.

It fails if NEBLO takes more than half of exiftool's time, or a second for one more photo.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from argparse import ArgumentParser
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median

parser = ArgumentParser(description=__doc__)
parser.add_argument("program", type=Path, help="the program neblo")
parser.add_argument("--photos", type=int, default=1000)
parser.add_argument("--runs", type=int, default=3)
parser.add_argument("--size", default="4032x3024", help="of each photo, in pixels")
OPTIONS = parser.parse_args()
TAGS = ["-GPSLatitude=48.8583", "-GPSLongitude=2.2945", "-Model=Test Phone", "-SerialNumber=4711", "-Orientation#=6"]


def time_command(*command: str | Path) -> float:
    os.sync()
    began = time.perf_counter()
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    return time.perf_counter() - began


def draw_photo(path: Path) -> bytes:
    source = f"testsrc2=size={OPTIONS.size},noise=alls=11"
    time_command("ffmpeg", "-v", "error", "-f", "lavfi", "-i", source, "-frames:v", "1", "-q:v", "5", path)
    time_command("exiftool", "-overwrite_original", *TAGS, path)
    return path.read_bytes()


def write_photo(folder: Path, photo: bytes, number: int) -> None:
    """Each has other bytes at the end of its pixels, so that no two have the same hash."""
    (folder / f"{number:05}.jpg").write_bytes(photo[:-2] + b"%05d" % number + photo[-2:])


@contextmanager
def start_circle() -> Iterator[list[Path]]:
    """Yields the data directory of one member for each run. Four others stay online."""
    command = [OPTIONS.program, "demo", "--circle", "--json", "--nodes", str(4 + OPTIONS.runs)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as demo:
        try:
            yield [Path(member["data_dir"]) for member in json.loads(demo.stdout.readline())["members"][4:]]
        finally:
            demo.terminate()


def measure_disk(folder: Path) -> int:
    return sum(file.stat().st_blocks * 512 for file in folder.rglob("*") if file.is_file())


def measure(folder: Path, photo: bytes, data: Path) -> tuple[float, float, float, float]:
    """Returns the seconds of exiftool, of NEBLO and of one more photo, and NEBLO's room as a share of the photos'."""
    folder.mkdir()
    for number in range(OPTIONS.photos):
        write_photo(folder, photo, number)
    publish = [OPTIONS.program, "publish", folder, "--data-dir", data]
    before = measure_disk(data)
    whole = time_command(*publish)
    room = (measure_disk(data) - before) / measure_disk(folder)
    write_photo(folder, photo, OPTIONS.photos)
    one_more = time_command(*publish)
    # The node would go on making thumbnails beside exiftool.
    time_command(OPTIONS.program, "stop", "--data-dir", data)
    (folder / f"{OPTIONS.photos:05}.jpg").unlink()
    return time_command("exiftool", "-all=", folder), whole, one_more, room


def main() -> None:
    # All files stay until the end, because ext4 creates files slowly after many were deleted.
    with tempfile.TemporaryDirectory() as scratch, start_circle() as members:
        photo = draw_photo(Path(scratch, "photo.jpg"))
        runs = [measure(Path(scratch, f"photos {run}"), photo, data) for run, data in enumerate(members)]
    exiftool, whole, one_more, room = map(median, zip(*runs, strict=True))
    print(f"{OPTIONS.photos} photos of {len(photo) / 1e6:.1f} MB, the median of {OPTIONS.runs} runs")
    print("each run, exiftool and NEBLO:", ", ".join(f"{run[0]:.2f} and {run[1]:.2f} s" for run in runs))
    print(f"exiftool -all=  {exiftool:6.2f} s")
    print(f"neblo publish   {whole:6.2f} s, {whole / exiftool:.2f} of that, in {room:.1%} more room")
    print(f"one more photo  {one_more:6.2f} s")
    if whole > exiftool / 2 or one_more >= 1:
        sys.exit("NEBLO is too slow")


if __name__ == "__main__":
    main()
