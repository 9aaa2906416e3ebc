"""Draws files from a seed. No two have the same name or content."""

import subprocess
from functools import cached_property
from pathlib import Path
from random import Random

MB = 1_000_000
# Random bytes may begin like a photo, and the node would hold such a file back as damaged.
HEAD = b"benchmark input\n"
CAMERA = "Test Phone"
TAGS = ["-GPSLatitude=48.8583", "-GPSLongitude=2.2945", f"-Model={CAMERA}", "-SerialNumber=4711", "-Orientation#=6"]


class Inputs:
    def __init__(self, folder: Path, random: Random) -> None:
        self.folder = folder
        self.random = random

    def draw_word(self) -> str:
        return "".join(self.random.choices("bcdfghklmnprstvw", k=12))

    def make_folder(self) -> Path:
        folder = self.folder / self.draw_word()
        folder.mkdir()
        return folder

    def write_files(self, count: int, length: int = 1000) -> list[Path]:
        """Writes them into a new folder."""
        folder = self.make_folder()
        paths = [folder / f"{self.draw_word()}.bin" for _ in range(count)]
        for path in paths:
            path.write_bytes(HEAD + self.random.randbytes(length - len(HEAD)))
        return paths

    def write_folder(self, count: int, length: int = 1000) -> Path:
        return self.write_files(count, length)[0].parent

    def write_file(self, length: int = 1000) -> Path:
        return self.write_files(1, length)[0]

    def write_photos(self, count: int) -> Path:
        """Returns a folder of JPEG photos with 12 megapixels and 1.7 MB. Each tells a place and a camera."""
        folder = self.make_folder()
        for _ in range(count):
            word = self.draw_word()
            # The word follows the pixels, before the marker that ends the file.
            (folder / f"{word}.jpg").write_bytes(self.photo[:-2] + word.encode() + self.photo[-2:])
        return folder

    @cached_property
    def photo(self) -> bytes:
        path = self.make_folder() / "photo.jpg"
        source = f"testsrc2=size=4032x3024,noise=alls=11:all_seed={self.random.randrange(1 << 31)}"
        drawing = ["ffmpeg", "-nostdin", "-v", "error", "-f", "lavfi", "-i", source, "-frames:v", "1", "-q:v", "5"]
        subprocess.run([*drawing, path], check=True)
        subprocess.run(["exiftool", "-quiet", "-overwrite_original", *TAGS, path], check=True)
        return path.read_bytes()
