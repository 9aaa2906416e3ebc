"""Writes the photos of the tests. It needs `pip install pillow pillow-heif`.

Upright, each is 192 by 128 pixels, or 1,440 by 960 as JPEG.
Its quarters are red and green above, and blue and grey below.
"""

import math
from pathlib import Path

import pillow_heif
from PIL import Image

pillow_heif.register_heif_opener()
HERE = Path(__file__).parent
upright = Image.new("RGB", (192, 128))
for nth, colour in enumerate([(200, 40, 40), (30, 160, 60), (40, 60, 200), (20, 20, 20)]):
    upright.paste(colour, (96 * (nth % 2), 64 * (nth // 2), 96 * (nth % 2 + 1), 64 * (nth // 2 + 1)))


def write(name: str, picture: Image.Image, orientation: int = 1, **options: int) -> None:
    exif = Image.Exif()
    exif[0x112] = orientation
    exif.get_ifd(0x8769)[0x9003] = "2020:02:03 04:05:06"
    picture.save(HERE / name, exif=exif.tobytes(), quality=70, **options)


large = upright.resize((1440, 960), Image.Resampling.NEAREST)
write("progressive.jpg", large.transpose(Image.Transpose.ROTATE_90), 6, progressive=True)
write("grey.jpg", large.convert("L"), optimize=True)
write("cmyk.jpg", large.convert("CMYK"), optimize=True)

hidden = upright.convert("RGBA")
hidden.paste((20, 20, 20, 0), (96, 64, 192, 128))
for ending in ["heic", "avif"]:
    write(f"turned.{ending}", upright.transpose(Image.Transpose.ROTATE_90), 6)
    write(f"mirrored.{ending}", upright.transpose(Image.Transpose.TRANSVERSE), 7)
    write(f"transparent.{ending}", hidden)
# As an iPhone writes it: in tiles, and without a word on how its colours are coded.
write("grid.heic", upright, tile_size=64, save_nclx_profile=False)
write("p3.heic", upright, color_primaries=12, transfer_characteristics=13, matrix_coefficients=1, full_range_flag=0)

# Only its stream says that its range is limited, because the container's box is renamed.
write("limited.heic", upright, color_primaries=1, transfer_characteristics=13, matrix_coefficients=6, full_range_flag=0)
(HERE / "limited.heic").write_bytes((HERE / "limited.heic").read_bytes().replace(b"colrnclx", b"freenclx"))


def to_nits(value: int) -> float:
    return 203 * ((value / 255 + 0.055) / 1.055) ** 2.4


def encode_pq(value: int) -> int:
    power = (to_nits(value) / 10_000) ** 0.1593017578125
    return round(255 * ((0.8359375 + 18.8515625 * power) / (1 + 18.6875 * power)) ** 78.84375)


def encode_hlg(value: int) -> int:
    light = 12 * (to_nits(value) / 1000) ** (1 / 1.2)
    return round(255 * (math.sqrt(light) / 2 if light <= 1 else 0.17883277 * math.log(light - 0.28466892) + 0.55991073))


for name, curve, encode in [("pq.heic", 16, encode_pq), ("hlg.heic", 18, encode_hlg)]:
    write(
        name,
        upright.point(encode),
        color_primaries=1,
        transfer_characteristics=curve,
        matrix_coefficients=6,
        full_range_flag=1,
    )
