"""Writes the test files with real programs. All names and places in them are made up.

It needs exiftool and: pip install av pillow pillow-heif python-docx openpyxl odfpy pikepdf
"""

import os
import subprocess
import zipfile
from pathlib import Path

import av
import docx
import openpyxl
import pikepdf
import pillow_heif
from odf import dc, meta, office, opendocument, text
from PIL import Image

os.chdir(os.path.dirname(os.path.abspath(__file__)))
pillow_heif.register_heif_opener()
picture = Image.linear_gradient("L").resize((32, 16)).convert("RGB")
PLACE = ["-GPSLatitude=12.345", "-GPSLatitudeRef=N", "-GPSLongitude=34.567", "-GPSLongitudeRef=W", "-Orientation#=6"]
XMP = ["-XMP:GPSLatitude=12.345", "-XMP:Creator=Test Writer"]


def write_photo(name: str, *tags: str, **options: bool) -> None:
    picture.save(name, **options)
    if tags:
        subprocess.run(["exiftool", "-q", "-overwrite_original", *tags, name], check=True)


for ending in ("jpg", "png", "webp", "heic", "tif"):
    write_photo(f"place.{ending}", *PLACE, "-Artist=Test Writer")
    write_photo(f"xmp.{ending}", *XMP)
write_photo("progressive.jpg", *PLACE, progressive=True)
write_photo("plain.jpg")
write_photo("plain.png")
write_photo("zeros.jpg", "-GPSLatitude=0", "-GPSLongitude=0")

word = docx.Document()
word.core_properties.author, word.core_properties.last_modified_by = "Test Writer", "Test Éditor & Co"
word.add_comment(word.add_paragraph("See you on Sunday").runs, "Which one?", author="Test Reader", initials="TR")
word.add_picture("place.jpg")
# The template's styles and preview are most of its bytes.
word.styles.element.clear()
for rels in (word.part.rels, word.part.package.rels):
    for key in [key for key, it in rels.items() if it.reltype.endswith(("stylesWithEffects", "thumbnail", "theme"))]:
        del rels[key]
word.save("letter.docx")

book = openpyxl.Workbook()
book.active["A1"] = "See you on Sunday"
book.save("plain.xlsx")
book.properties.creator = "Test Writer"
book.active["A1"].comment = openpyxl.comments.Comment("Which one?", "Test Reader")
book.save("table.xlsx")

letter = opendocument.OpenDocumentText()
letter.meta.addElement(meta.InitialCreator(text="Test Writer"))
paragraph, comment = text.P(text="See you on Sunday"), office.Annotation()
comment.addElement(dc.Creator(text="Test Reader"))
paragraph.addElement(comment)
letter.text.addElement(paragraph)
letter.save("letter.odt")

picture.save("plain.pdf")
with pikepdf.open("plain.pdf") as pdf:
    with pdf.open_metadata() as xmp:
        xmp["dc:creator"] = ["Test Writer"]
    next(iter(pdf.pages[0].images.values())).write(Path("place.jpg").read_bytes(), filter=pikepdf.Name.DCTDecode)
    pdf.pages[0].Annots = [
        pikepdf.Dictionary(Subtype=pikepdf.Name.Text, Rect=[0, 0, 9, 9], T="Test Reader", Contents="Which one?")
    ]
    pdf.save("packed.pdf", object_stream_mode=pikepdf.ObjectStreamMode.generate)
    pdf.save("locked.pdf", encryption=pikepdf.Encryption(user="secret", owner="secret"))
picture.save("revised.pdf", author="Test Editor")
subprocess.run(["exiftool", "-q", "-overwrite_original", "-Author=Test Writer", "revised.pdf"], check=True)

with zipfile.ZipFile("plain.zip", "w") as archive:
    archive.writestr("books.xml", "<author>Test Writer</author>")


# Films and sound, and the other kinds of pictures.
def write_film(name: str, video: str | None = None, sound: str | None = None, **tags: str) -> None:
    with av.open(name, "w", options={"fflags": "+bitexact"}) as film:
        film.metadata.update(artist="Test Writer", creation_time="2020-02-03T04:05:06Z", **tags)
        frames = video and film.add_stream(video, 5, width=32, height=16)
        tones = sound and film.add_stream(sound, 8000, layout="mono")
        if video:
            for frame in [av.VideoFrame.from_image(picture.rotate(90 * it)) for it in range(3)] + [None]:
                film.mux(frames.encode(frame))
        if sound:
            tone = av.AudioFrame("s16", "mono", 1600)
            tone.planes[0].update(bytes(it * 7 % 251 for it in range(tone.planes[0].buffer_size)))
            tone.sample_rate, tone.pts = 8000, 0
            film.mux(tones.encode(tone) + tones.encode(None))


write_film("place.mp4", "mpeg4", "aac", location="+12.3450-034.5670/")
write_film("place.mov", "mpeg4", "pcm_s16le")
subprocess.run(
    [
        "exiftool",
        "-q",
        "-overwrite_original",
        "-Keys:GPSCoordinates=12.345, -34.567",
        "-Keys:Model=Test Phone",
        "place.mov",
    ],
    check=True,
)
for ending, codec in {"mp3": "mp3", "flac": "flac", "opus": "libopus", "wav": "pcm_s16le"}.items():
    write_film(f"voice.{ending}", sound=codec)
write_photo("xmp.gif", *XMP, "-Comment=Test Comment")
write_photo("plain.gif")
write_photo("iptc.jpg", "-IPTC:By-line=Test Writer", "-IPTC:City=Test Town")
write_photo(
    "wide.jpg",
    *PLACE,
    "-InteropIndex=R03",
    "-ColorSpace#=65535",
    "-SerialNumber=Test 1234",
    "-DateTimeOriginal=2020:02:03 04:05:06",
)
write_photo("raw.tif", *PLACE, "-DNGVersion=1.4.0.0")
os.replace("raw.tif", "place.dng")
