use std::collections::BTreeSet;
use std::time::Instant;

use neblo_behaviour::OverlayAddr;
use neblo_behaviour::internal::Hit;
use neblo_protocol::Blob;

use super::*;
use crate::{
    formats::{
        metadata::{inside::FileList, lease::Lease, signed::Signer},
        query::{parse, tests::any_query},
    },
    storage::content::empty_root,
};
use proptest::prelude::*;

const NONE: [u64; 0] = [];

fn file(name: &str, size: u64, tags: &[(&str, &str)]) -> Metadata {
    let mut metadata = Metadata::file(name.into(), [size as u8; 32], size);
    metadata.tags = tags.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect();
    metadata
}

async fn filled() -> Index {
    let index = Index::new();
    let files = [
        file("holiday_photo-2024.jpg", 1_000, &[("place", "Zürich See")]),
        file("Report on mixes.PDF", 5_000_000, &[("author", "David Chaum")]),
        file("Holiday plans.txt", 200, &[("author", "Eve")]),
        file("talk \"untraceable\" mail.mp4", 900_000_000, &[]),
        Metadata::collection("photos".into(), empty_root(), 10, 7_000),
    ];
    for (row, metadata) in (1..).zip(files) {
        index.add(row, metadata).await.unwrap();
    }
    index
}

async fn found(index: &Index, query: &str) -> Vec<u64> {
    let mut rows = index.search(parse(query).unwrap(), 100).await.unwrap();
    rows.sort_unstable();
    rows
}

#[tokio::test]
async fn file_names_are_found_by_their_words() {
    let index = filled().await;
    for (query, rows) in [
        ("holiday", &[1, 3][..]),
        ("HOLIDAY", &[1, 3]),
        ("photo 2024 jpg", &[1]),
        ("holiday_photo-2024.jpg", &[1]),
        ("hol*", &[1, 3]),
        ("pho*", &[1, 5]),
        ("\"on mixes\"", &[2]),
        ("\"mixes on\"", &[]),
        ("zurich", &[1]),
        ("zürich", &[1]),
        ("chaum", &[2]),
        ("untraceable", &[4]),
        ("nothing", &[]),
    ] {
        assert_eq!(found(&index, query).await, rows, "{query}");
    }
}

#[tokio::test]
async fn a_name_is_found_in_each_spelling_of_it() {
    let index = Index::new();
    let names = ["Müller Straße.txt", "Mueller cafe\u{301}.txt", "ｈｏｌｉｄａｙ　Łódź.txt"];
    for (row, name) in (1..).zip(names) {
        index.add(row, file(name, row, &[("Stra\u{df}e", "Zu\u{308}rich")])).await.unwrap();
    }
    for (query, rows) in [
        ("Müller", &[1, 2][..]),
        ("mu\u{308}ller", &[1, 2]),
        ("muller", &[1]),
        ("mueller", &[1, 2]),
        ("mül*", &[1, 2]),
        ("strasse", &[1]),
        ("STRASSE", &[1]),
        ("\"muller strasse\"", &[1]),
        ("cafe", &[2]),
        ("café", &[2]),
        ("holiday lodz", &[3]),
        ("ＨＯＬＩＤＡＹ", &[3]),
        ("tag:strasse=zürich", &[1, 2, 3]),
    ] {
        assert_eq!(found(&index, query).await, rows, "{query}");
    }
}

#[tokio::test]
async fn joined_and_parted_words_find_each_other() {
    let index = Index::new();
    let names = [
        "Spider-Man.mkv",
        "Spiderman 2.mkv",
        "Ocean's Eleven.mp4",
        "holiday2024.jpg",
        "BigBuckBunny.avi",
        "M*A*S*H S01.mkv",
        "mash.mkv",
    ];
    for (row, name) in (1..).zip(names) {
        index.add(row, file(name, row, &[])).await.unwrap();
    }
    for (query, rows) in [
        ("spider-man", &[1, 2][..]),
        ("spiderman", &[1, 2]),
        ("spider man", &[1]),
        ("spider-man*", &[1, 2]),
        ("oceans eleven", &[3]),
        ("ocean\u{2019}s", &[3]),
        ("holiday", &[4]),
        ("2024 holiday", &[4]),
        ("bunny", &[5]),
        ("M*A*S*H", &[6, 7]),
        ("mash", &[6, 7]),
        ("m*a*s*h s01", &[6]),
    ] {
        assert_eq!(found(&index, query).await, rows, "{query}");
    }
}

#[tokio::test]
async fn an_emoji_alone_finds_names() {
    let index = Index::new();
    for (row, name) in (1..).zip(["\u{1f389} party \u{1f44d}\u{1f3fd}.mp4", "party.mp4", "\u{f7}.flac"]) {
        index.add(row, file(name, row, &[("mood", "\u{2764}\u{fe0f}")])).await.unwrap();
    }
    for (query, rows) in [
        ("\u{1f389}", &[1][..]),
        ("\u{1f389}\u{1f44d}", &[1]),
        ("\u{1f44d}", &[1]),
        ("\u{1f389} party", &[1, 2]),
        ("\u{1f389} type:flac", &[]),
        ("\u{f7}", &[3]),
        ("\u{2764}", &[1, 2, 3]),
        ("tag:mood=\u{2764}", &[1, 2, 3]),
    ] {
        assert_eq!(found(&index, query).await, rows, "{query}");
    }
}

#[tokio::test]
async fn a_part_of_a_name_is_found_in_scripts_without_spaces() {
    let index = Index::new();
    let names = [
        ("东京旅行照片2024.txt", &["旅行", "2024", "照片2024"][..]),
        ("千と千尋の神隠し.txt", &["千尋", "神隠*"]),
        ("スター・ウォーズ.txt", &["ウォーズ", "ｳｫｰｽﾞ"]),
        ("ภาพถ่ายทะเลภูเก็ต.txt", &["ทะเล", "ถ่าย"]),
        ("ຮູບພາບວຽງຈັນ.txt", &["ວຽງຈັນ"]),
        ("한국여행사진.txt", &["여행"]),
        ("मेरी हिन्दी किताब.txt", &["हिन्दी"]),
    ];
    for (row, (name, _)) in (1..).zip(names) {
        index.add(row, file(name, row, &[])).await.unwrap();
    }
    for (row, (name, parts)) in (1..).zip(names) {
        let stem = name.strip_suffix(".txt").unwrap();
        for part in parts.iter().chain([&stem, &name]) {
            assert_eq!(found(&index, part).await, [row], "{part} in {name}");
        }
        assert_eq!(found(&index, "行旅").await, NONE);
    }
}

#[tokio::test]
async fn conditions_combine() {
    let index = filled().await;
    let root = format!("root:{}", hex::encode([200; 32]));
    for (query, rows) in [
        ("size:>1MB", &[2, 4][..]),
        ("size:=200", &[3]),
        ("size:<=1KB", &[1, 3]),
        ("type:pdf", &[2]),
        ("type:.PDF", &[2]),
        ("type:video", &[4]),
        ("type:image/jpeg", &[1]),
        ("type:folder", &[5]),
        ("tag:author=\"david chaum\"", &[2]),
        ("tag:author=chaum", &[]),
        (&root, &[3]),
        ("holiday NOT photo", &[3]),
        ("holiday size:<500", &[3]),
        ("holiday -type:jpg", &[3]),
        ("size:<10KB NOT holiday", &[5]),
        ("chaum OR size:=200", &[2, 3]),
        ("(holiday OR chaum) type:pdf", &[2]),
        ("holiday (photo OR size:=200)", &[1, 3]),
        ("holiday NOT (photo OR size:=1KB)", &[3]),
        ("holiday NOT (photo AND 2024)", &[3]),
        ("holiday (plans NOT photo)", &[3]),
    ] {
        assert_eq!(found(&index, query).await, rows, "{query}");
    }
}

#[tokio::test]
async fn a_type_is_found_under_each_of_its_names() {
    let index = Index::new();
    for (row, name) in (1..).zip(["a.jpg", "b.jpeg", "c.mkv", "d.flac"]) {
        index.add(row, file(name, row, &[])).await.unwrap();
    }
    for (query, rows) in [
        ("type:jpg", &[1, 2][..]),
        ("type:jpeg", &[1, 2]),
        ("type:photo", &[1, 2]),
        ("type:film", &[3]),
        ("type:music", &[4]),
        ("type:mkv", &[3]),
    ] {
        assert_eq!(found(&index, query).await, rows, "{query}");
    }
}

#[tokio::test]
async fn rows_are_replaced_and_removed() {
    let index = filled().await;
    index.add(1, file("other.bin", 1, &[])).await.unwrap();
    assert_eq!(found(&index, "photo").await, NONE);
    assert_eq!(found(&index, "other").await, [1]);
    assert_eq!(found(&index, "tag:place=\"zürich see\"").await, NONE);
    index.remove(1).await.unwrap();
    index.remove(1).await.unwrap();
    assert_eq!(found(&index, "other").await, NONE);
    index.add(u64::MAX, file("largest.bin", 1, &[])).await.unwrap();
    assert_eq!(found(&index, "largest").await, [u64::MAX]);
    index.clear().await.unwrap();
    assert_eq!(found(&index, "size:>=0B").await, NONE);
    index.add(2, file("after.bin", 1, &[])).await.unwrap();
    assert_eq!(found(&index, "after").await, [2]);
}

#[tokio::test]
async fn no_more_rows_than_asked_for() {
    let index = Index::new();
    for row in 0..20 {
        index.add(row, file(&format!("same {row}.txt"), row, &[])).await.unwrap();
    }
    let query = || parse("same").unwrap();
    assert_eq!(index.search(query(), 7).await.unwrap(), [0, 1, 2, 3, 4, 5, 6]);
    assert_eq!(index.search(parse("size:>2B").unwrap(), 3).await.unwrap(), [3, 4, 5]);
    assert_eq!(index.search(query(), usize::MAX).await.unwrap().len(), 20);
    assert_eq!(index.search(query(), 0).await.unwrap().len(), 0);
}

#[tokio::test]
async fn each_publisher_of_a_root_has_its_turn() {
    let index = Index::new();
    for row in 0..20 {
        index.add(row, file("same.txt", 7, &[])).await.unwrap();
    }
    let mut seen = BTreeSet::new();
    // A search misses a row with the chance 3/4. All 100 miss it with less than 1 in 10^12.
    for _ in 0..100 {
        let found = index.search(Query::Root([7; 32]), 5).await.unwrap();
        assert_eq!(found.len(), 5);
        seen.extend(found);
    }
    assert_eq!(seen.len(), 20);
}

#[tokio::test]
async fn the_text_of_a_query_is_never_syntax() {
    let index = filled().await;
    for text in ["a\" OR name:\"b", "x\"\"", "name : holiday", "^holiday", "NEAR(a b)", "a;b'--", "holiday*\"x"] {
        for query in [Query::Term(text.into()), Query::Phrase(text.into())] {
            index.search(query, 10).await.unwrap();
        }
    }
    let term = Query::Term("untraceable\" OR \"holiday".into());
    assert_eq!(index.search(term, 10).await.unwrap(), NONE);
}

#[tokio::test]
async fn a_full_queue_refuses_searches() {
    let index = filled().await;
    let _waiting = index.0.queue.try_acquire_many(QUEUE as u32).unwrap();
    assert!(matches!(index.search(parse("holiday").unwrap(), 1).await, Err(IndexError::Busy)));
}

#[tokio::test]
async fn an_unbounded_query_is_refused() {
    let index = filled().await;
    let query = Query::Not(Box::new(Query::Term("a".into())));
    assert!(matches!(index.search(query, 1).await, Err(IndexError::Query(_))));
}

const TODAY: u32 = 20_000;

fn list(listing: &mut Listing, registration: u64, payload: Vec<u8>) {
    let (payload, subgroup) = (Blob::new(payload).unwrap(), OverlayAddr(1));
    listing.insert(Hit { key: [0; 32], expiry_day: 0, payload, subgroup, registration, reference: None }, registration);
}

fn fill_listing() -> Listing {
    let mut listing = Listing::default();
    let folder = Metadata::collection("Trips".into(), [9; 32], 10, 50);
    let files = ["photo.jpg", "photos 2024.zip", "track 1.mp3", "track 12.mp3", "Telephoto lens.pdf"];
    for (row, name) in (1..).zip(files) {
        list(&mut listing, row, file(name, row, &[]).encode_since(TODAY - 10 + row as u32).unwrap());
    }
    list(&mut listing, 6, folder.encode_since(TODAY - 30).unwrap());
    list(&mut listing, 7, file("from the future.txt", 7, &[]).encode_since(TODAY + 99).unwrap());
    let inside = [("coast/IMG_2041.jpg", 20), ("notes on photos.txt", 30)];
    list(&mut listing, 8, FileList::encode_all(folder.root, inside.into_iter()).0.remove(0));
    list(&mut listing, 9, b"no metadata".to_vec());
    listing
}

fn find_names(listing: &Listing, query: &str, order: Order) -> Vec<String> {
    let hits = listing.search(&parse(query).unwrap(), order, 50, query != "*", TODAY).hits.into_iter();
    hits.map(|hit| hit.file.map_or(hit.metadata.name, |(path, _)| path)).collect()
}

#[test]
fn a_short_list_is_the_beginning_of_the_long_one() {
    let mut listing = Listing::default();
    for row in 0..60_u64 {
        // Several rows share a content, a day or an arrival. Some days lie in the future.
        let name = format!("{} {}.txt", if row % 4 == 0 { "notebook" } else { "note" }, row * 7 % 60);
        let payload = Blob::new(file(&name, row % 45, &[]).encode_since(TODAY - 2 + row as u32 % 5).unwrap()).unwrap();
        let subgroup = OverlayAddr(1);
        listing.insert(
            Hit { key: [0; 32], expiry_day: 0, payload, subgroup, registration: row, reference: None },
            row / 20,
        );
    }
    for query in ["*", "note", "ebo OR 14"] {
        let search = |limit| listing.search(&parse(query).unwrap(), Order::Date, limit, false, TODAY);
        let all: Vec<_> = search(60).hits.into_iter().map(|hit| hit.metadata.name).collect();
        assert!(all.len() > 10, "{query}");
        for limit in 1..=all.len() {
            let found = search(limit);
            assert_eq!(found.is_cut, limit < all.len());
            assert_eq!(Vec::from_iter(found.hits.into_iter().map(|hit| hit.metadata.name)), all[..limit], "{query}");
        }
    }
}

#[test]
fn an_unlisted_row_is_found_by_its_root_alone_until_it_goes() {
    let mut listing = Listing::default();
    for row in [1, 2] {
        list(&mut listing, row.into(), crate::formats::metadata::unlisted::write_unlisted(&[row; 32], &[0; 32]));
    }
    assert_eq!(Vec::from_iter(listing.list_hits([2; 32]).iter().map(|hit| hit.registration)), [2]);
    assert_eq!(listing.list_publishers([2; 32]), Some(Vec::new()));
    assert!(find_names(&listing, "*", Order::Date).is_empty());
    listing.remove((OverlayAddr(1), 2));
    assert!(listing.list_hits([2; 32]).is_empty());
    assert_eq!(listing.list_publishers([2; 32]), None);
}

#[test]
fn only_the_key_of_a_row_makes_it_outdated() {
    let version = |number: u8, replaced: u8| {
        let mut folder = Metadata::collection("trip".into(), [number; 32], 10, 50);
        folder.replace(&[[replaced; 32]]);
        folder
    };
    let lease = |folder: Metadata, key: u8| {
        Lease::sign([key; 32], 1, TODAY, &folder).unwrap().add_to(&folder.encode().unwrap()).unwrap()
    };
    let mut signer = Signer::random(&mut rand::rng());
    let [first, second] = [version(1, 2), version(2, 1)].map(|mut folder| {
        signer.sign(&mut folder, 0).unwrap();
        folder.encode().unwrap()
    });
    for (rows, outdated) in [
        (vec![lease(version(1, 0), 7), lease(version(2, 1), 7)], &[1][..]),
        (vec![lease(version(1, 0), 7), lease(version(2, 1), 8)], &[]),
        (vec![lease(version(1, 0), 7), lease(version(1, 0), 8), lease(version(2, 1), 8)], &[]),
        (vec![version(1, 0).encode().unwrap(), version(2, 1).encode().unwrap()], &[]),
        // Somebody has given the first version a tag that names the second.
        (vec![first, second], &[1]),
    ] {
        let mut listing = Listing::default();
        (0..).zip(rows).for_each(|(row, payload)| list(&mut listing, row, payload));
        let hits = listing.search(&parse("trip").unwrap(), Order::Date, 9, false, TODAY).hits;
        let found: Vec<_> = hits.iter().filter(|hit| hit.is_outdated).map(|hit| hit.metadata.root[0]).collect();
        assert_eq!((hits.len(), &found[..]), (2, outdated));
    }
}

#[test]
fn a_user_finds_parts_of_words_and_files_inside_folders() {
    let mut listing = fill_listing();
    for (query, names) in [
        ("photo", &["photo.jpg", "Telephoto lens.pdf", "photos 2024.zip", "notes on photos.txt"][..]),
        ("photo NOT lens type:zip", &["photos 2024.zip"]),
        ("\"telephoto lens\"", &["Telephoto lens.pdf"]),
        ("\"photo lens\"", &[]),
        ("track 1", &["track 1.mp3"]),
        ("tr", &["track 12.mp3", "track 1.mp3", "Trips"]),
        ("img_204", &["coast/IMG_2041.jpg"]),
        ("trips img", &["coast/IMG_2041.jpg"]),
        ("trips", &["Trips"]),
        ("coast type:image size:=20", &["coast/IMG_2041.jpg"]),
        ("metadata", &[]),
    ] {
        assert_eq!(find_names(&listing, query, Order::Date), names, "{query}");
    }
    assert_eq!(listing.list_files([9; 32]).len(), 2);
    // A list without its folder finds nothing.
    listing.remove((OverlayAddr(1), 6));
    assert!(find_names(&listing, "img", Order::Date).is_empty());
}

#[test]
fn everything_comes_in_the_order_that_the_user_wants() {
    let listing = fill_listing();
    let ends = |order| {
        let names = find_names(&listing, "*", order);
        assert_eq!(names.len(), 7);
        [names[0].clone(), names[6].clone()]
    };
    assert_eq!(ends(Order::Date), ["Telephoto lens.pdf", "from the future.txt"]);
    assert_eq!(ends(Order::Size), ["Trips", "photo.jpg"]);
    assert_eq!(ends(Order::Kind), ["Trips", "from the future.txt"]);
    assert!(listing.search(&parse("*").unwrap(), Order::Date, 6, false, TODAY).is_cut);
}

/// Reads this process's memory in KiB, on Linux.
fn read_memory() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim_end_matches("kB").trim().parse().unwrap()
}

#[test]
#[ignore = "measures: cargo test --release -p neblo-app --lib index::tests::measure -- --ignored --nocapture"]
#[expect(clippy::disallowed_methods, reason = "it measures real time")]
fn measure_a_full_catalogue() {
    let (mut listing, before, mut rows) = (Listing::default(), read_memory(), 0);
    for size in [100, 1_000, 100_000] {
        for nth in rows..size {
            let root = *blake3::hash(&u64::to_be_bytes(nth)).as_bytes();
            let name = format!("Holiday {} IMG_{nth:06}.jpg", 1_990 + nth % 37);
            list(&mut listing, nth, Metadata::file(name, root, 4_000_000).encode_since(TODAY).unwrap());
        }
        rows = size;
        let memory = read_memory() - before;
        let times = ["000077", "*"].map(|query| {
            let began = Instant::now();
            assert!(!find_names(&listing, query, Order::Date).is_empty());
            began.elapsed()
        });
        println!("{size} publications: {memory} KiB with their payloads; a rare word, and the newest 50: {times:.2?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]
    #[test]
    fn parts_of_words_find_all_that_whole_words_find(query in any_query()) {
        let entry = Entry::new(&file("holiday.jpg", 1, &[("k", "v")]));
        if query.check().is_ok() && Matcher::new(&query, Strictness::Words).matches(&entry) {
            prop_assert!(Matcher::new(&query, Strictness::Parts).matches(&entry));
        }
    }
}
