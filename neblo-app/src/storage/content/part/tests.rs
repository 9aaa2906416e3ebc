use super::*;
use crate::storage::content::{Content, MemoryContent, SliceError};
use neblo_fuzz::{Run, fuzz_tests};

const LEN: usize = 100_000;

struct Setup {
    dir: tempfile::TempDir,
    content: MemoryContent,
    data: Vec<u8>,
}

impl Setup {
    fn new(len: usize) -> Self {
        let data: Vec<u8> = (0..len).map(|i| (i / 3) as u8).collect();
        Self { dir: tempfile::tempdir().unwrap(), content: MemoryContent::new(data.clone()), data }
    }

    fn target(&self) -> PathBuf {
        self.dir.path().join("out.bin")
    }

    fn open(&self) -> Result<PartFile, PartError> {
        PartFile::open(&self.target(), self.content.root(), self.content.len(), false)
    }

    fn slice(&self, range: Range<u64>) -> Vec<u8> {
        let mut slice = Vec::new();
        self.content.encode(range, &mut slice).unwrap();
        slice
    }

    fn fill(&self, part: &PartFile) {
        for range in part.missing_ranges() {
            part.write_slice(range.clone(), &self.slice(range)).unwrap();
        }
    }

    fn names(&self) -> Vec<String> {
        let mut names: Vec<_> =
            fs::read_dir(self.dir.path()).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }
}

#[test]
fn the_final_name_appears_only_with_all_bytes() {
    let setup = Setup::new(LEN);
    let part = setup.open().unwrap();
    part.write_slice(16_384..32_768, &setup.slice(16_384..32_768)).unwrap();
    assert!(matches!(part.finish(false), Err(PartError::Incomplete { missing: 83_616, .. })));
    assert!(!setup.target().exists());
    setup.fill(&part);
    assert_eq!(part.finish(false).unwrap(), setup.target());
    assert_eq!(fs::read(setup.target()).unwrap(), setup.data);
    assert_eq!(setup.names(), ["out.bin"]);
}

#[test]
fn a_later_run_goes_on_where_the_first_stopped() {
    let setup = Setup::new(LEN);
    let part = setup.open().unwrap();
    part.write_slice(32_768..65_536, &setup.slice(32_768..65_536)).unwrap();
    part.save().unwrap();
    drop(part);
    let part = setup.open().unwrap();
    assert!(part.is_resumed());
    assert_eq!(part.missing_ranges(), [0..32_768, 65_536..100_000]);
    setup.fill(&part);
    part.finish(false).unwrap();
    assert_eq!(fs::read(setup.target()).unwrap(), setup.data);
}

#[test]
fn unsaved_data_counts_as_missing() {
    let setup = Setup::new(LEN);
    let part = setup.open().unwrap();
    part.write_slice(0..32_768, &setup.slice(0..32_768)).unwrap();
    drop(part);
    let part = setup.open().unwrap();
    assert_eq!(part.missing_ranges(), std::slice::from_ref(&(0..100_000)));
}

#[cfg(unix)]
#[test]
fn data_changed_between_two_runs_is_noticed_and_fetched_again() {
    let setup = Setup::new(LEN);
    let part = setup.open().unwrap();
    part.write_slice(0..32_768, &setup.slice(0..32_768)).unwrap();
    part.save().unwrap();
    let path = part.part_path().to_owned();
    drop(part);
    let file = File::options().write(true).open(&path).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, b"evil", 5).unwrap();
    let part = setup.open().unwrap();
    setup.fill(&part);
    assert!(matches!(part.finish(false), Err(PartError::Damaged { .. })));
    assert!(!setup.target().exists());
    setup.fill(&part);
    part.finish(false).unwrap();
    assert_eq!(fs::read(setup.target()).unwrap(), setup.data);
}

#[test]
fn the_unfinished_file_of_another_drive_gets_no_final_name() {
    let setup = Setup::new(LEN);
    let [here, away] = ["here", "away"].map(|name| setup.dir.path().join(name));
    let open = || PartFile::open(&here.join("out.bin"), setup.content.root(), setup.content.len(), false).unwrap();
    fs::create_dir(&here).unwrap();
    let half = open();
    half.write_slice(0..32_768, &setup.slice(0..32_768)).unwrap();
    half.save().unwrap();
    drop(half);
    // The drive is away, and the download begins again without it.
    fs::rename(&here, &away).unwrap();
    fs::create_dir(&here).unwrap();
    let whole = open();
    setup.fill(&whole);
    fs::rename(&here, setup.dir.path().join("covered")).unwrap();
    fs::rename(&away, &here).unwrap();
    assert!(whole.save().unwrap_err().can_begin_again());
    assert!(whole.finish(false).unwrap_err().can_begin_again());
    assert!(!here.join("out.bin").exists());
    let half = open();
    assert_eq!(half.present(), 32_768);
    setup.fill(&half);
    half.finish(false).unwrap();
    assert_eq!(fs::read(here.join("out.bin")).unwrap(), setup.data);
}

#[test]
fn the_file_grows_with_its_data() {
    let setup = Setup::new(LEN);
    let part = setup.open().unwrap();
    let part_len = || fs::metadata(part.part_path()).unwrap().len();
    assert_eq!(part_len(), 0);
    part.write_slice(0..32_768, &setup.slice(0..32_768)).unwrap();
    assert_eq!(part_len(), 32_768);
}

#[test]
fn a_part_file_of_release_0_1_is_continued() {
    let setup = Setup::new(LEN);
    let part = setup.open().unwrap();
    part.write_slice(0..32_768, &setup.slice(0..32_768)).unwrap();
    part.save().unwrap();
    // This release set the length of the whole file first.
    part.file.set_len(LEN as u64).unwrap();
    drop(part);
    let part = setup.open().unwrap();
    assert_eq!(part.present(), 32_768);
    setup.fill(&part);
    part.finish(false).unwrap();
    assert_eq!(fs::read(setup.target()).unwrap(), setup.data);
}

#[cfg(target_os = "linux")]
#[test]
fn zeros_take_no_space() {
    use std::os::unix::fs::MetadataExt;
    let setup = Setup { data: vec![0; 2 << 20], content: MemoryContent::new(vec![0; 2 << 20]), ..Setup::new(0) };
    let part = setup.open().unwrap();
    part.write_slice(0..1 << 20, &setup.slice(0..1 << 20)).unwrap();
    part.save().unwrap();
    drop(part);
    let part = setup.open().unwrap();
    assert_eq!(part.present(), 1 << 20);
    setup.fill(&part);
    part.finish(false).unwrap();
    assert_eq!(fs::read(setup.target()).unwrap(), setup.data);
    assert!(fs::metadata(setup.target()).unwrap().blocks() < 64);
}

#[test]
fn a_locked_file_is_never_opened_again() {
    let setup = Setup::new(LEN);
    let part = setup.open().unwrap();
    part.write_slice(0..32_768, &setup.slice(0..32_768)).unwrap();
    part.save().unwrap();
    drop(part);
    let part = setup.open().unwrap();
    setup.fill(&part);
    // Network drives refuse to read a locked file through another open one. Here, its name leads nowhere.
    fs::remove_file(part.part_path()).unwrap();
    assert!(part.is_intact().unwrap());
}

#[test]
fn a_length_that_the_disk_cannot_take_is_refused_without_writing() {
    let file = tempfile::tempfile().unwrap();
    check_length(&file, &std::env::temp_dir(), 5 << 30).unwrap();
    // Some file systems take any length.
    if let Err(error) = check_length(&file, &std::env::temp_dir(), MAX_CONTENT_LEN) {
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
    }
    assert_eq!(file.metadata().unwrap().len(), 0);
}

#[test]
fn a_shortened_part_or_unreadable_progress_starts_again() {
    let setup = Setup::new(LEN);
    let start = || {
        let part = setup.open().unwrap();
        part.write_slice(0..32_768, &setup.slice(0..32_768)).unwrap();
        part.save().unwrap();
        (part.part_path.clone(), part.ranges_path.clone())
    };
    let (path, _) = start();
    File::options().write(true).open(path).unwrap().set_len(9).unwrap();
    assert_eq!(setup.open().unwrap().present(), 0);
    let (_, ranges) = start();
    fs::write(ranges, b"nonsense").unwrap();
    assert_eq!(setup.open().unwrap().present(), 0);
}

#[test]
fn bad_data_is_refused_and_nothing_of_it_is_written() {
    let setup = Setup::new(LEN);
    let part = setup.open().unwrap();
    let mut slice = setup.slice(0..100_000);
    let last = slice.len() - 1;
    slice[last] ^= 1;
    let error = part.write_slice(0..100_000, &slice).unwrap_err();
    assert!(matches!(error, PartError::Slice(SliceError::Mismatch { at: 98_304 })), "{error}");
    assert_eq!(part.present(), 0);
    assert!(fs::read(part.part_path()).unwrap().iter().all(|b| *b == 0));
}

#[test]
fn an_existing_target_is_kept_unless_told_otherwise() {
    let setup = Setup::new(LEN);
    let part = setup.open().unwrap();
    setup.fill(&part);
    // The destination appears during the download.
    fs::write(setup.target(), "mine").unwrap();
    assert!(matches!(part.finish(false), Err(PartError::TargetExists { .. })));
    assert_eq!(fs::read(setup.target()).unwrap(), b"mine");
    drop(part);
    assert!(matches!(setup.open(), Err(PartError::TargetExists { .. })));
    let part = PartFile::open(&setup.target(), setup.content.root(), LEN as u64, true).unwrap();
    assert_eq!(part.missing_ranges(), []);
    part.finish(true).unwrap();
    assert_eq!(fs::read(setup.target()).unwrap(), setup.data);
}

#[test]
fn two_downloads_cannot_write_one_file() {
    let setup = Setup::new(LEN);
    let part = setup.open().unwrap();
    assert!(matches!(setup.open(), Err(PartError::InUse { .. })));
    part.write_slice(0..16_384, &setup.slice(0..16_384)).unwrap();
    part.save().unwrap();
    drop(part);
    let wrong_length = PartFile::open(&setup.target(), setup.content.root(), 5, false);
    assert!(matches!(wrong_length, Err(PartError::OtherContent { .. })));
}

#[test]
fn an_unfinished_download_does_not_stop_that_of_a_later_version() {
    let (setup, later) = (Setup::new(LEN), Setup::new(50_000));
    let part = setup.open().unwrap();
    part.write_slice(0..16_384, &setup.slice(0..16_384)).unwrap();
    part.save().unwrap();
    drop(part);
    let open = || PartFile::open(&setup.target(), later.content.root(), 50_000, false).unwrap();
    let part = open();
    part.write_slice(0..32_768, &later.slice(0..32_768)).unwrap();
    part.save().unwrap();
    drop(part);
    let part = open();
    assert_eq!(part.present(), 32_768);
    later.fill(&part);
    part.finish(false).unwrap();
    assert_eq!(fs::read(setup.target()).unwrap(), later.data);
    assert_eq!(setup.names(), ["out.bin", "out.bin.neblo-part", "out.bin.neblo-ranges"]);
    fs::remove_file(setup.target()).unwrap();
    assert_eq!(setup.open().unwrap().present(), 16_384);
}

#[test]
fn a_file_of_the_user_is_never_taken_for_partial_data() {
    let setup = Setup::new(LEN);
    let own = setup.dir.path().join("out.bin.neblo-part");
    fs::write(&own, "mine").unwrap();
    PartFile::remove(&setup.target(), &setup.content.root()).unwrap();
    let part = setup.open().unwrap();
    setup.fill(&part);
    part.finish(false).unwrap();
    assert_eq!(setup.names(), ["out.bin", "out.bin.neblo-part"]);
    assert_eq!(fs::read(own).unwrap(), b"mine");
}

#[test]
fn ranges_without_their_data_stop_no_other_download() {
    let setup = Setup::new(LEN);
    let part = setup.open().unwrap();
    part.write_slice(0..16_384, &setup.slice(0..16_384)).unwrap();
    part.save().unwrap();
    fs::remove_file(part.part_path()).unwrap();
    drop(part);
    for _ in 0..2 {
        let other = PartFile::open(&setup.target(), [9; 32], 5, false).unwrap();
        assert_eq!(other.present(), 0);
    }
}

#[test]
fn targets_that_cannot_be_written_say_why() {
    let setup = Setup::new(10);
    let open = |path: &Path, len| PartFile::open(path, [1; 32], len, false);
    let dir = setup.dir.path();
    assert!(matches!(open(dir, 10), Err(PartError::TargetIsDirectory { .. })));
    let missing = dir.join("no/such/file");
    assert!(matches!(open(&missing, 10), Err(PartError::NoDirectory { .. })));
    fs::write(dir.join("plain"), "").unwrap();
    let below = dir.join("plain/file");
    assert!(matches!(open(&below, 10), Err(PartError::NoDirectory { .. })));
    let huge = open(&dir.join("huge"), MAX_CONTENT_LEN);
    assert!(matches!(huge, Err(PartError::DiskFull { .. })));
    let over = open(&dir.join("over"), MAX_CONTENT_LEN + 1);
    assert!(matches!(over, Err(PartError::TooLarge { .. })));
    let long = open(&dir.join("x".repeat(256)), 10).unwrap_err();
    assert_eq!(long.suggest_step(), Some(crate::problem::NextStep::ChooseName), "{long}");
    assert_eq!(setup.names(), ["plain"]);
}

#[test]
fn empty_content_needs_nobody() {
    let setup = Setup::new(0);
    let part = setup.open().unwrap();
    assert!(part.missing_ranges().is_empty());
    part.finish(false).unwrap();
    assert_eq!(fs::read(setup.target()).unwrap(), b"");
    let lie = PartFile::open(&setup.dir.path().join("x"), [1; 32], 0, false);
    assert!(matches!(lie, Err(PartError::WrongLength { len: 0 })));
}

#[test]
fn the_longest_names_still_have_room_for_a_part_file() {
    let setup = Setup::new(10);
    for name in ["x".repeat(241), "x".repeat(242), "é".repeat(127)] {
        let target = setup.dir.path().join(name);
        let part = PartFile::open(&target, setup.content.root(), 10, false).unwrap();
        setup.fill(&part);
        part.finish(false).unwrap();
        assert_eq!(fs::read(target).unwrap(), setup.data);
    }
}

#[test]
fn an_abandoned_download_is_removed_even_if_the_disk_is_full() {
    let setup = Setup::new(0);
    for name in ["out.bin".to_owned(), "x".repeat(255)] {
        let target = setup.dir.path().join(name);
        // Longer than any free space.
        let (part, ranges) = names::part_and_ranges(&target, &[1; 32]).unwrap();
        fs::write(&part, "begun").unwrap();
        fs::write(&ranges, encode_progress([1; 32], MAX_CONTENT_LEN, Ranges::new(), &ranges).unwrap()).unwrap();
        assert!(matches!(PartFile::open(&target, [1; 32], MAX_CONTENT_LEN, false), Err(PartError::DiskFull { .. })));
        PartFile::remove(&target, &[1; 32]).unwrap();
        assert!(setup.names().is_empty());
        // A missing file or folder is no error.
        PartFile::remove(&target, &[1; 32]).unwrap();
    }
    PartFile::remove(&setup.dir.path().join("gone/out.bin"), &[1; 32]).unwrap();
}

#[test]
fn running_downloads_and_other_content_are_not_removed() {
    let setup = Setup::new(LEN);
    let part = setup.open().unwrap();
    part.write_slice(0..16_384, &setup.slice(0..16_384)).unwrap();
    part.save().unwrap();
    PartFile::remove(&setup.target(), &[9; 32]).unwrap();
    let error = PartFile::remove(&setup.target(), &setup.content.root()).unwrap_err();
    assert!(matches!(error, PartError::InUse { .. }), "{error}");
    drop(part);
    assert_eq!(setup.open().unwrap().present(), 16_384);
    PartFile::remove(&setup.target(), &setup.content.root()).unwrap();
    assert!(setup.names().is_empty());
}

#[cfg(unix)]
#[test]
fn a_private_file_is_replaced_by_a_private_one() {
    use std::os::unix::fs::PermissionsExt;
    let setup = Setup::new(LEN);
    fs::write(setup.target(), "diary").unwrap();
    fs::set_permissions(setup.target(), fs::Permissions::from_mode(0o600)).unwrap();
    let open = || PartFile::open(&setup.target(), setup.content.root(), LEN as u64, true).unwrap();
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let part = open();
    part.write_slice(0..16_384, &setup.slice(0..16_384)).unwrap();
    part.save().unwrap();
    assert_eq!(mode(part.part_path()), 0o600);
    drop(part);
    let part = open();
    assert_eq!(mode(part.part_path()), 0o600);
    part.set_described(Attributes(true, None));
    setup.fill(&part);
    part.finish(true).unwrap();
    assert_eq!(mode(&setup.target()), 0o600);
    assert_eq!(fs::read(setup.target()).unwrap(), setup.data);
}

#[test]
fn a_download_without_data_leaves_no_files() {
    let setup = Setup::new(LEN);
    setup.open().unwrap().remove_if_empty();
    assert!(setup.names().is_empty());
    let part = setup.open().unwrap();
    part.write_slice(0..16_384, &setup.slice(0..16_384)).unwrap();
    part.save().unwrap();
    part.remove_if_empty();
    assert_eq!(PartFile::find_kept(&setup.target(), &setup.content.root(), LEN as u64), 16_384);
}

#[cfg(unix)]
#[test]
fn pipes_and_devices_are_never_replaced() {
    let error = PartFile::open(Path::new("/dev/null"), [1; 32], 5, true).unwrap_err();
    assert!(matches!(error, PartError::TargetIsSpecial { .. }), "{error}");
}

fn fuzz(run: Run) {
    let present = [0..16_384, 32_768..LEN as u64].into_iter().fold(Ranges::new(), |mut ranges, range| {
        ranges.insert(range);
        ranges
    });
    let encode = |it: &Progress| cbor::encode(it, MAX_RANGES_FILE).unwrap();
    let sample = encode(&Progress { version: 1, root: [7; 32], len: LEN as u64, present });
    run.fuzz("ranges file", &[sample], |bytes| {
        let Ok(progress) = cbor::decode::<Progress>(bytes, MAX_RANGES_FILE) else { return false };
        let again = encode(&progress);
        assert_eq!(encode(&cbor::decode(&again, MAX_RANGES_FILE).unwrap()), again);
        let Progress { len, present, .. } = progress;
        if present.is_sound(len) {
            let missing: u64 = present.missing(len).iter().map(|range| range.end - range.start).sum();
            assert_eq!(present.total() + missing, len);
        }
        true
    });
}

fuzz_tests!(fuzz);
