"""The jobs. Each prepares its inputs, measures calls of the interface under test, and checks their result."""

import filecmp
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import service
from api import HITS
from circle import wait_until
from inputs import CAMERA, MB
from interfaces import CLIENTS, EMBEDDED, Command
from streams import REQUEST
from trial import Job, Scene, Trial, read_memory, read_processor_seconds

Run = Callable[[Trial], None]

JOBS: list[Job] = []
SAMPLES = 5
SHARING = ("command", "API", "Files", "page")
PROGRAMS = ("API", *CLIENTS, "framework")
STREAMING = ("command", "proxy", *PROGRAMS)


def job(title: str, size: int, unit: str, scene: Scene, *interfaces: str) -> Callable[[Run], Run]:
    def add(run: Run) -> Run:
        JOBS.append(Job(title, size, unit, scene, interfaces, run))
        return run

    return add


def list_files(path: Path) -> list[Path]:
    return sorted(path.iterdir()) if path.is_dir() else [path]


def find_hit(trial: Trial, path: Path) -> Any:
    """Waits until the far end finds this publication."""
    return wait_until(lambda: trial.circle.far.api.find(path.stem))[0]


def time_publishing(trial: Trial, *batches: list[Path]) -> str:
    """Takes a sample of each batch, and returns the link of the last file."""
    for paths in batches:
        with trial.measure():
            trial.caller.run("publish", paths=list(map(str, paths)))
    # A file of each batch, and both ends of a large one.
    for path in [paths[end] for paths in batches for end in (0, -1)]:
        hit = find_hit(trial, path)
        assert hit["size"] == sum(file.stat().st_size for file in list_files(path)), hit["size"]
    return hit["link"]


def time_getting(trial: Trial, paths: list[Path], samples: int = 1) -> None:
    """Divides the paths among the samples."""
    links = trial.circle.offer(paths)
    # The page has no other choice.
    folder = trial.circle.near.home / "Downloads/NEBLO"
    folder.mkdir(parents=True, exist_ok=True)
    for sample in range(samples):
        with trial.measure():
            trial.caller.run("get", links=links[sample::samples], folder=str(folder))
    for path in paths:
        for source, copy in zip(list_files(path), list_files(folder / path.name), strict=True):
            assert filecmp.cmp(source, copy, shallow=False)


def publish_others(trial: Trial) -> list[Path]:
    """Makes sure that the caller has as many publications as the job's size."""
    if (missing := trial.size - len(trial.circle.published)) > 0:
        paths = trial.inputs.write_files(missing)
        publisher = trial.caller if trial.caller.interface in EMBEDDED else Command(trial.circle.near)
        publisher.run("publish", paths=list(map(str, paths)))
        find_hit(trial, paths[-1])
        trial.circle.published += paths
        if trial.caller.interface == "page":
            trial.caller.run("load")  # it would show them only after some seconds
    return trial.circle.published


@job("get separate files", 50, "files", Scene.MANY, *SHARING)
def get_many(trial: Trial) -> None:
    time_getting(trial, trial.inputs.write_files(trial.size))


@job("publish separate files", 200, "files", Scene.MANY, "command", "API", "Files")
@job("publish a few", 10, "files", Scene.MANY, *SHARING)
def publish_many(trial: Trial) -> None:
    paths = trial.inputs.write_files(trial.size)
    time_publishing(trial, paths)
    trial.circle.published += paths


@job("open the page", 200, "others", Scene.MANY, "page")
def open_page(trial: Trial) -> None:
    publish_others(trial)
    for _ in range(SAMPLES):
        with trial.measure():
            listed = trial.caller.run("load")
        assert len(set(listed)) >= min(trial.size, HITS)


@job("list them", 200, "files", Scene.MANY, "command", "API", "page")
def list_own(trial: Trial) -> None:
    names = [path.name for path in publish_others(trial)]
    for _ in range(SAMPLES):
        with trial.measure():
            listed = trial.caller.run("list_own")
        # The page shows further rows as its user scrolls.
        assert len(set(listed) & set(names)) >= min(len(names), HITS)


@job("browse the newest", 200, "files", Scene.MANY, *SHARING)
def browse(trial: Trial) -> None:
    publish_others(trial)
    for _ in range(SAMPLES):
        with trial.measure():
            listed = trial.caller.run("browse")
        assert len(set(listed)) >= min(trial.size, HITS)


@job("search for one", 200, "others", Scene.MANY, *SHARING)
def search(trial: Trial) -> None:
    for path in trial.inputs.random.choices(publish_others(trial), k=SAMPLES):
        with trial.measure():
            found = trial.caller.run("search", text=path.stem)
        assert found == [path.name]


@job("get one", 200, "others", Scene.MANY, *SHARING)
def get_one(trial: Trial) -> None:
    publish_others(trial)
    time_getting(trial, trial.inputs.write_files(SAMPLES), SAMPLES)


@job("publish one", 200, "others", Scene.MANY, *SHARING)
def publish_one(trial: Trial) -> None:
    publish_others(trial)
    paths = trial.inputs.write_files(SAMPLES)
    time_publishing(trial, *([path] for path in paths))
    trial.circle.published += paths


@job("unpublish one", 200, "others", Scene.MANY, *SHARING)
def unpublish_one(trial: Trial) -> None:
    published = publish_others(trial)
    # The page shows the newest ones.
    paths = published[-SAMPLES:]
    del published[-SAMPLES:]
    for link in [find_hit(trial, path)["link"] for path in paths]:
        with trial.measure():
            trial.caller.run("unpublish", text=link)
    if trial.caller.interface in EMBEDDED:
        # It has no list of its own. The catalogue takes seconds to drop a row.
        wait_until(lambda: not any(trial.circle.far.api.find(path.stem) for path in paths))
    else:
        assert set(trial.circle.near.api.list_own()) == {path.name for path in published}


@job("show the status", 200, "others", Scene.MANY, "command", "API")
def show_status(trial: Trial) -> None:
    published = publish_others(trial)
    for _ in range(SAMPLES):
        with trial.measure():
            status = trial.caller.run("status")
        assert status["publications"] == len(published)


@job("restart their node", 200, "files", Scene.MANY, "command")
def restart(trial: Trial) -> None:
    near = trial.circle.near
    published = publish_others(trial)
    with trial.measure():
        near.run("stop")
        near.start_node("up")
        near.wait_until_ready()
        trial.caller.process_ids = [near.process.pid]
    assert len(near.api.list_own()) == len(published)


@job("a keeper takes separate files", 50, "files", Scene.KEEPER, "command")
def keep(trial: Trial) -> None:
    near = trial.circle.near
    keeper = trial.circle.keeper
    keeper.run("keep", "1GB")
    wait_until(lambda: near.api.status().get("keepers"))
    near.run("publish", trial.inputs.write_file(), "--wait-kept")
    paths = trial.inputs.write_files(trial.size)
    trial.caller.process_ids = [keeper.process.pid]
    before = read_memory(keeper.process.pid, "RssAnon")
    with trial.measure():
        near.run("publish", *paths, "--wait-kept")
    trial.note = f"{(read_memory(keeper.process.pid, 'RssAnon') - before) / trial.size / 1000:.1f} kB each"
    kept = {copy["name"] for copy in keeper.api.call("keeper")["copies"] if copy["state"] == "kept"}
    assert kept >= {path.name for path in paths}


@job("publish a folder", 500, "files", Scene.FILES, *SHARING)
def publish_folder(trial: Trial) -> None:
    trial.caller.run("unpublish", text=time_publishing(trial, [trial.inputs.write_folder(trial.size)]))


@job("get a folder", 100, "files", Scene.FILES, *SHARING)
def get_folder(trial: Trial) -> None:
    time_getting(trial, [trial.inputs.write_folder(trial.size)])


@job("get an album", 5, "photos", Scene.FILES, *SHARING)
def get_album(trial: Trial) -> None:
    """Its files are no pictures, because their thumbnails would be made meanwhile."""
    time_getting(trial, [trial.inputs.write_folder(trial.size, MB)])


@job("publish a large file", 10, "MB", Scene.FILES, *SHARING)
def publish_large(trial: Trial) -> None:
    trial.caller.run("unpublish", text=time_publishing(trial, [trial.inputs.write_file(trial.size * MB)]))


@job("get a large file", 8, "MB", Scene.FILES, *SHARING)
def get_large(trial: Trial) -> None:
    time_getting(trial, [trial.inputs.write_file(trial.size * MB)])


@job("clean and publish", 5, "photos", Scene.FILES, *SHARING)
def clean(trial: Trial) -> None:
    folder = trial.inputs.write_photos(trial.size)
    with trial.measure():
        trial.caller.run("publish", paths=[str(folder)])
    link = find_hit(trial, folder)["link"]
    photo = trial.inputs.random.choice(list_files(folder))
    copies = trial.inputs.make_folder()
    trial.circle.far.api.get([f"{link}/{photo.name}"], str(copies))
    check_cleaned(copies / photo.name)
    # The node would go on making thumbnails.
    trial.caller.run("unpublish", text=link)


@job("clean and publish", 5, "photos", Scene.FILES, "exiftool")
def clean_with_exiftool(trial: Trial) -> None:
    folder = trial.inputs.write_photos(trial.size)
    with trial.measure():
        subprocess.run(["exiftool", "-quiet", "-all=", "-overwrite_original", folder], check=True)
    check_cleaned(list_files(folder)[0])


def check_cleaned(photo: Path) -> None:
    content = photo.read_bytes()
    assert len(content) > MB and CAMERA.encode() not in content


@job("thumbnails, in processor time", 3, "photos", Scene.FILES, "command")
def make_thumbnails(trial: Trial) -> None:
    near = trial.circle.near
    folder = trial.inputs.write_photos(trial.size)
    with trial.measure(read_processor_seconds):
        # With copies, the node would also wait for a keeper.
        link = near.run("publish", folder, "--no-copies")[0]["link"]
        wait_until(lambda: not any(it.get("awaits_previews") for it in near.api.call("publications")), pause=0.1)
    for photo in list_files(folder):
        assert near.api.fetch_thumbnail(f"{link}/{photo.name}")
    near.run("unpublish", link)


@job("thumbnails, in processor time", 3, "photos", Scene.FILES, "vips")
def make_thumbnails_with_vips(trial: Trial) -> None:
    folder = trial.inputs.write_photos(trial.size)
    with trial.measure(read_processor_seconds):
        subprocess.run(["vipsthumbnail", "--size", "360", *list_files(folder)], check=True, stderr=subprocess.DEVNULL)
    assert len(list_files(folder)) == 2 * trial.size


@job("post", 2, "notes", Scene.PROGRAMS, *PROGRAMS)
def post(trial: Trial) -> None:
    circle = trial.circle
    circle.topic = trial.inputs.draw_word()
    notes = [trial.inputs.draw_word() for _ in range(trial.size)]
    with trial.measure():
        circle.tokens = [trial.caller.run("post", name=circle.topic, text=note) for note in notes]
    wait_until(lambda: sorted(circle.far.api.list_posts(circle.topic)) == sorted(notes))


def fill_topic(trial: Trial) -> str:
    """Returns a topic with as many posts as the job's size."""
    if len(trial.circle.tokens) != trial.size:
        post(Trial(trial.circle, trial.caller, trial.inputs, trial.size))
    return trial.circle.topic


@job("list posts", 2, "notes", Scene.PROGRAMS, *PROGRAMS)
def list_posts(trial: Trial) -> None:
    topic = fill_topic(trial)
    wait_until(lambda: len(trial.caller.run("list_posts", name=topic)) == trial.size)
    for _ in range(SAMPLES):
        with trial.measure():
            notes = trial.caller.run("list_posts", name=topic)
        assert len(set(notes)) == trial.size


@job("withdraw posts", 2, "notes", Scene.PROGRAMS, *PROGRAMS)
def withdraw(trial: Trial) -> None:
    topic = fill_topic(trial)
    with trial.measure():
        while trial.circle.tokens:
            trial.caller.run("withdraw", name=topic, text=trial.circle.tokens.pop())
    wait_until(lambda: not trial.circle.far.api.list_posts(topic))


def dial(trial: Trial, answer: Callable[..., None]) -> None:
    exposed = trial.circle.service
    exposed.answer = answer
    trial.caller.run("dial", name=exposed.address if trial.caller.interface in EMBEDDED else exposed.link)


def hang_up(trial: Trial, received: int) -> None:
    assert trial.caller.run("count")["received"] == received
    trial.caller.run("drop")
    trial.caller.run("close")


def call_once(trial: Trial) -> None:
    dial(trial, service.echo)
    trial.caller.run("open_stream")
    trial.caller.run("request", size=1, text="open")
    hang_up(trial, REQUEST)


@job("dial, ask and close", 2, "times", Scene.PROGRAMS, *STREAMING)
def dial_many(trial: Trial) -> None:
    call_once(trial)
    with trial.measure():
        for _ in range(trial.size):
            call_once(trial)


@job("accept", 2, "callers", Scene.PROGRAMS, *PROGRAMS)
def accept(trial: Trial) -> None:
    far = trial.circle.far.api
    name = trial.inputs.draw_word()
    address = trial.caller.run("listen", name=name)
    trial.caller.run("ready")
    assert next(far.follow("listeners/watch", {"name": name}))["address"] == address
    with trial.measure():
        for _ in range(trial.size):
            far.dial(address)
            trial.caller.run("accept")
            far.close()


@job("ask on one stream", 30, "requests", Scene.PROGRAMS, *STREAMING)
def ask_on_one_stream(trial: Trial) -> None:
    dial(trial, service.echo)
    trial.caller.run("open_stream")
    trial.caller.run("request", size=1, text="open")
    with trial.measure():
        trial.caller.run("request", size=trial.size, text="open")
    hang_up(trial, REQUEST * (1 + trial.size))


@job("ask on new streams", 10, "requests", Scene.PROGRAMS, *STREAMING)
def ask_on_new_streams(trial: Trial) -> None:
    dial(trial, service.echo)
    trial.caller.run("open_stream")
    trial.caller.run("request", size=1, text="open")
    with trial.measure():
        trial.caller.run("request", size=trial.size, text="new")
    hang_up(trial, REQUEST)


@job("read a stream", 4, "MB", Scene.PROGRAMS, *STREAMING)
def read_stream(trial: Trial) -> None:
    dial(trial, partial(service.send, trial.size * MB))
    with trial.measure():
        trial.caller.run("open_stream")
        trial.caller.run("read", size=trial.size * MB)
    hang_up(trial, trial.size * MB)


@job("write a stream", 4, "MB", Scene.PROGRAMS, *STREAMING)
def write_stream(trial: Trial) -> None:
    dial(trial, partial(service.receive, trial.size * MB))
    with trial.measure():
        trial.caller.run("open_stream")
        trial.caller.run("write", size=trial.size * MB)
        trial.caller.run("read", size=1)
    hang_up(trial, 1)


def time_upload(trial: Trial, destination: list[str]) -> None:
    length = trial.size * MB
    trial.circle.service.answer = partial(service.take_upload, length)
    curl = ["curl", "--disable", "--silent", "--noproxy", "", "--header", "Expect: 100-continue"]
    file = trial.inputs.write_file(length)
    with trial.measure():
        answer = subprocess.check_output([*curl, "--upload-file", file, *destination], env=trial.circle.near.variables)
    assert int(answer) == length


@job("curl uploads, and `Expect` is ignored", 1, "MB", Scene.PROGRAMS, "command", "proxy")
def upload(trial: Trial) -> None:
    dial(trial, service.echo)
    time_upload(trial, trial.caller.run("locate"))
    trial.caller.run("close")


@job("curl uploads, and `Expect` is ignored", 1, "MB", Scene.PROGRAMS, "direct")
def upload_directly(trial: Trial) -> None:
    time_upload(trial, [f"http://127.0.0.1:{trial.circle.service.port}/"])


def run_in_swarms(preparation: str | None, verb: str, trial: Trial) -> None:
    """The driver draws the inputs, and fails on a wrong result."""
    fields = {"size": trial.size, "seed": trial.inputs.random.getrandbits(64)}
    trial.caller.run("start_swarms")
    if preparation:
        trial.caller.run(preparation, **fields)
    for _ in range(SAMPLES if verb == "find_offer" else 1):
        with trial.measure():
            trial.caller.run(verb, **fields)


for title, size, unit, preparation, verb in [
    ("three calls: download", 8, "MB", "offer_file", "download"),
    ("three calls: publish", 200, "offers", None, "offer"),
    ("three calls: search", 200, "others", "offer_missing", "find_offer"),
    ("ask on the ring", 100, "requests", None, "ask"),
    ("put into the store", 100, "values", None, "put"),
    ("read from the store", 100, "values", "put", "read_values"),
    # Five exits take 40 messages at once, and then five in a second.
    ("gossip", 2, "messages", None, "gossip"),
]:
    job(title, size, unit, Scene.SWARMS, "framework")(partial(run_in_swarms, preparation, verb))
