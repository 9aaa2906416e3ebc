//! Tests of pages and differences. The simulator tests how shards spread.

use super::rows::{Rows, hash_pages};
use crate::catalogue_rpc::{MAX_PAGES, PageName};
use crate::codec::{Blob, List};
use crate::interface::ShelfRow;

fn create_row(nth: u64) -> ShelfRow {
    let (number, payload) = (nth.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(17), nth.to_string().into_bytes());
    ShelfRow { number, key: [1; 32], expiry_day: 7, payload: Blob::new(payload).unwrap(), is_owned: true }
}

fn fill(rows: impl Iterator<Item = ShelfRow>) -> Rows {
    let mut filled = Rows::default();
    filled.set(rows.map(|row| (row.number, Some(row))));
    filled
}

fn list_pages(rows: &Rows) -> Vec<(u64, PageName)> {
    let pages = rows.name_pages();
    [0].into_iter().chain(pages.iter().map(|page| page.last.wrapping_add(1))).zip(pages.clone()).collect()
}

#[test]
fn only_the_rows_that_differ_travel() {
    let (source, mut copy) = (fill((300..5_300).map(create_row)), fill((0..5_000).map(create_row)));
    let mut sent = 0;
    for (first, name) in list_pages(&source) {
        let difference = source.compare_page(first, &name, &copy.list_held(first..=name.last)).unwrap();
        sent += difference.added.len();
        copy.apply_page(first, &name, difference).unwrap();
    }
    assert_eq!(sent, 300);
    assert!(copy.iter().eq(source.iter()));
    assert_eq!(copy.size(), source.size());
}

#[test]
fn a_small_shard_replaces_a_large_one() {
    let (source, mut copy) = (fill((0..3).map(create_row)), fill((0..5_000).map(create_row)));
    let [(first, name)] = &list_pages(&source)[..] else { panic!("more than one page") };
    let difference = source.compare_page(*first, name, &copy.list_held(*first..=name.last)).unwrap();
    // Rows that the request had no room for go too. The answer then brings them back if they belong there.
    copy.apply_page(*first, name, difference).unwrap();
    assert!(copy.iter().eq(source.iter()));
}

#[test]
fn a_forged_or_withheld_row_changes_nothing() {
    let (source, mut copy) = (fill((0..20).map(create_row)), fill((0..10).map(create_row)));
    let (first, name) = list_pages(&source).remove(0);
    let root = hash_pages(&source.name_pages());
    let honest = source.compare_page(first, &name, &copy.list_held(first..=name.last)).unwrap();
    let (mut forged, mut withheld) = (honest.added.to_vec(), honest.added.to_vec());
    forged[0].key = [2; 32];
    withheld.pop();
    for added in [forged, withheld] {
        let mut difference = honest.clone();
        difference.added = List::chop(added);
        assert!(copy.apply_page(first, &name, difference.clone()).is_none());
        assert!(copy.apply_news(root, difference).is_none());
        assert_eq!(copy.iter().count(), 10);
    }
    assert_eq!(copy.apply_news(root, honest).unwrap().0.added.len(), 10);
}

#[test]
fn chosen_numbers_cannot_make_too_many_pages() {
    let full = fill((0..125_000).map(|nth| ShelfRow { number: nth * 32, ..create_row(nth) }));
    assert_eq!(full.size(), super::CATALOGUE_ROOM);
    assert!(full.name_pages().len() <= MAX_PAGES);
}
