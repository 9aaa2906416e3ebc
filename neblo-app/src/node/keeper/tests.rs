//! Tests the keeper's promises without sockets.

mod lab;
mod year;

use std::fs;
use std::sync::Arc;

use neblo_durable::Durability;

use self::lab::{FIRST_DAY, File, Lab, list_below};
use super::{
    choices::{adopt_named, read_order},
    copies::{Beginning, KeepOrder},
};
use crate::{
    formats::metadata::{
        Metadata,
        kept_copy::KeptCopy,
        lease::{Lease, LeaseId},
    },
    frontend::api::{KeeperTrouble, KeptState::*},
    storage::{
        content::{Attributes, MAX_SMALL},
        store::{FILE_NAME, RefusedCopy},
    },
};

const SIZE: u64 = 3_000_000;

/// Starts a keeper that has an album of two photos. Its lease ends 28 days later.
fn keep_album(disk: Option<&str>) -> (Lab, LeaseId, [Arc<File>; 2]) {
    let (mut lab, photos) = (Lab::start(), [1, 2].map(|seed| File::random(seed, 500_000)));
    lab.keep(SIZE, disk.map(|name| lab.make_folder(name)).as_deref()).unwrap();
    let id = lab.publish(&photos.each_ref());
    lab.run_round(usize::MAX);
    lab.set_offered(false);
    assert_eq!(lab.find_state(id), Some(Kept));
    (lab, id, photos)
}

fn find_row(lab: &Lab, id: LeaseId) -> Option<(u32, u32)> {
    let copy = lab.copies().find(id)?;
    let row = lab.copies().ledger().describe_row(&copy, lab.today)?;
    Some((row.lease.last_day - FIRST_DAY, row.expiry_day - FIRST_DAY))
}

#[test]
fn a_refusal_outlasts_the_database() {
    let (mut lab, id, _) = keep_album(None);
    lab.back_up_database();
    let refused = RefusedCopy { key: id.key, root: lab.copies().find(id).unwrap().root(), name: "album".to_owned() };
    lab.copies().set_refused(&[refused], true).unwrap();
    lab.restore_database();
    lab.set_offered(true);
    lab.run_round(usize::MAX);
    assert_eq!(lab.find_state(id), None);
}

#[test]
fn the_admissions_of_one_round_each_push_out_one_ended_copy() {
    let mut lab = Lab::start();
    lab.keep(1_400_000, None).unwrap();
    let publish = |lab: &mut Lab, seed| lab.publish(&[&File::random(seed, 200_000)]);
    let old = [1, 2, 3, 4, 5, 6].map(|seed| publish(&mut lab, seed));
    lab.run_days(1);
    lab.set_offered(false);
    lab.run_days(40);
    let new = [7, 8, 9, 10].map(|seed| publish(&mut lab, seed));
    lab.run_days(1);
    assert_eq!(new.map(|id| lab.find_state(id)), [Some(Kept); 4]);
    assert_eq!(Vec::from_iter(old.into_iter().filter_map(|id| lab.find_state(id))), [Ended; 2]);
}

#[test]
fn a_tiny_file_is_not_finished_if_a_power_cut_has_taken_its_date() {
    let (mut lab, file) = (Lab::start(), File::random(1, 500));
    lab.keep(SIZE, None).unwrap();
    lab.run_round(0);
    let metadata = Metadata::file("note".to_owned(), file.root(), 500);
    let lease = Lease::sign([1; 32], 0, FIRST_DAY + 7, &metadata).unwrap();
    let copy = KeptCopy::new(metadata, None, lease, u64::from(FIRST_DAY) * 86_400);
    let beginning =
        Beginning { content: Some(file.bytes.clone()), attributes: vec![Attributes(true, Default::default())] };
    lab.copies().admit(copy, &beginning, FIRST_DAY).unwrap();
    assert_eq!(lab.copies().list_missing(lease.id), Ok(Some(Vec::new())));
    fs::write(lab.locate(lease.id, &file).with_extension("attributes"), []).unwrap();
    assert_eq!(lab.copies().list_missing(lease.id), Ok(None));
    lab.copies().mend_beginning(lease.id, &beginning).unwrap();
    assert_eq!(lab.copies().list_missing(lease.id), Ok(Some(Vec::new())));
}

#[test]
fn an_ended_copy_stays_until_its_room_is_needed_and_a_lease_revives_it() {
    let (mut lab, id, [photo, _]) = keep_album(None);
    lab.run_days(28);
    assert!(lab.is_served(id, &photo));
    lab.run_days(1);
    assert_eq!((lab.find_state(id), lab.is_served(id, &photo), find_row(&lab, id)), (Some(Ended), false, None));
    lab.run_days(400);
    lab.set_offered(true);
    lab.renew(0, lab.today);
    lab.run_round(0);
    assert!(lab.is_served(id, &photo), "it needs no download");

    lab.set_offered(false);
    lab.run_days(40);
    let small = lab.publish(&[&File::random(3, 1_000_000)]);
    lab.run_days(1);
    assert_eq!([id, small].map(|id| lab.find_state(id)), [Some(Ended), Some(Kept)]);
    let large = lab.publish(&[&File::random(4, 1_500_000)]);
    lab.run_days(1);
    assert_eq!([id, small, large].map(|id| lab.find_state(id)), [None, Some(Kept), Some(Kept)]);
    assert!(!lab.locate(id, &photo).exists());
}

#[test]
fn days_without_the_keeper_or_its_disk_cost_a_lease_nothing_also_on_a_new_computer() {
    let (mut lab, id, [photo, _]) = keep_album(Some("disk"));
    let (disk, drawer) = (lab.make_folder("disk"), lab.dir.path().join("drawer"));
    lab.run_days(10);
    lab.stop();
    lab.today += 32;
    lab.restart();
    lab.run_days(1);
    assert_eq!(find_row(&lab, id), Some((28, 60)));
    fs::rename(&disk, &drawer).unwrap();
    lab.run_days(5);
    lab.install("second");
    lab.keep(SIZE, Some(&drawer)).unwrap();
    lab.run_days(1);
    assert_eq!((find_row(&lab, id), lab.is_served(id, &photo)), (Some((28, 65)), true));
}

#[test]
fn a_row_shows_a_renewal_only_from_the_next_grid_day_on() {
    let (mut lab, id, _) = keep_album(None);
    lab.run_days(9);
    lab.renew(0, lab.today);
    assert!(lab.copies().renew(lab.albums[0].sign(), lab.today));
    lab.restart();
    lab.run_days(4);
    assert_eq!(find_row(&lab, id), Some((28, 28)));
    lab.run_days(1);
    assert_eq!(find_row(&lab, id), Some((35, 35)));
}

/// Offers a copy a longer lease without a signature for that, one for more than a month, and then a true one.
fn check_renewals(renew: impl Fn(&Lab, Lease)) {
    let (mut lab, id, _) = keep_album(None);
    let find_last_day = |lab: &Lab| lab.copies().find(id).unwrap().lease.last_day - FIRST_DAY;
    lab.run_days(9);
    let mut forged = lab.albums[0].sign();
    forged.last_day = FIRST_DAY + 35;
    renew(&lab, forged);
    assert_eq!(find_last_day(&lab), 28, "it has taken a forged lease");
    lab.renew(0, lab.today + 7);
    renew(&lab, lab.albums[0].sign());
    assert_eq!(find_last_day(&lab), 28, "it has taken a lease for 33 days");
    lab.renew(0, lab.today);
    renew(&lab, lab.albums[0].sign());
    assert_eq!(find_last_day(&lab), 35);
}

#[test]
fn a_visitor_renews_a_copy_only_with_a_signed_lease_for_a_month() {
    check_renewals(|lab, lease| _ = lab.copies().renew(lease, lab.today));
}

#[test]
fn a_deposit_renews_a_copy_only_with_a_signed_lease_for_a_month() {
    check_renewals(|lab, lease| _ = lab.copies().renew_later(lease, u64::from(lab.today + 1) * 86_400, lab.today));
}

#[test]
fn a_record_in_the_folder_counts_only_with_a_signed_lease() {
    for is_forged in [false, true] {
        let (mut lab, id, _) = keep_album(Some("disk"));
        let disk = lab.make_folder("disk");
        let files = lab.copies().folder().unwrap().find(&id.key);
        lab.stop();
        let mut record = files.read_records().unwrap().remove(0);
        record.lease.last_day += u32::from(is_forged);
        files.save_record(&record, Durability::Durable).unwrap();
        lab.install("second");
        lab.keep(SIZE, Some(&disk)).unwrap();
        lab.run_round(0);
        assert_eq!(lab.copies().find(id).is_none(), is_forged);
    }
}

#[test]
fn a_lease_from_two_wrong_clocks_is_corrected() {
    let (mut lab, id, _) = keep_album(None);
    lab.set_offered(true);
    for today in [FIRST_DAY + 364, FIRST_DAY + 7] {
        lab.today = today;
        lab.renew(0, today);
        lab.restart();
        lab.run_round(0);
    }
    assert_eq!(find_row(&lab, id).unwrap().0, 35);
}

#[test]
fn a_change_takes_away_only_the_withdrawn_file_and_shared_files_count_once() {
    let (mut lab, old, [stays, deleted]) = keep_album(None);
    let (films, used) = ([3, 4].map(|seed| File::random(seed, 900_000)), lab.copies().ledger().count_used());
    let all = [stays.clone(), deleted.clone(), films[0].clone(), films[1].clone()];
    lab.set_offered(true);
    let new = lab.change(0, all.to_vec(), &[]);
    lab.run_round(1);
    assert_eq!([old, new].map(|id| lab.find_state(id)), [Some(Kept), Some(Fetching)]);
    assert!((1_800_000..1_900_000).contains(&(lab.copies().ledger().count_used() - used)));
    assert!(lab.is_served(old, &stays) && lab.is_served(new, &stays) && !lab.is_served(old, &films[0]));

    let content = lab.copies().read(old, lab.today).unwrap().open(&deleted.root()).unwrap().unwrap();
    lab.set_offered(false);
    let last = lab.change(0, vec![stays.clone()], &[deleted.root()]);
    lab.run_round(0);
    assert!(content.encode(0..500_000, &mut Vec::new()).is_err(), "a running download goes on");
    assert!(!lab.locate(old, &deleted).exists());

    // Only the folder remembers the withdrawal.
    lab.lose_database();
    lab.restart();
    lab.run_days(20);
    assert_eq!(
        (lab.find_state(old), lab.is_served(old, &stays), lab.is_served(old, &deleted)),
        (Some(Kept), true, false)
    );
    lab.set_offered(true);
    lab.run_round(0);
    assert_eq!([old, new, last].map(|id| lab.find_state(id)), [None, None, Some(Kept)]);
    assert!(films.iter().all(|film| !lab.locate(last, film).exists()));
}

#[test]
fn an_older_version_does_not_replace_a_changed_one() {
    let (mut lab, old, [photo, _]) = keep_album(None);
    lab.set_offered(true);
    let new = lab.publish_beside(0, vec![photo]);
    lab.run_days(1);
    lab.announce_change(0, 1);
    lab.run_days(1);
    assert_eq!([old, new].map(|id| lab.find_state(id)), [Some(Kept); 2]);
}

#[test]
fn a_new_version_pushes_out_the_old_one_only_without_room() {
    for (len, state) in [(1_500_000, Some(Kept)), (2_000_000, None), (4_000_000, Some(Kept))] {
        let (mut lab, old, [photo, _]) = keep_album(None);
        lab.set_offered(true);
        lab.change(0, vec![photo.clone(), File::random(3, len)], &[]);
        lab.run_round(0);
        assert_eq!((lab.find_state(old), lab.is_on_disk(old, &photo)), (state, true), "{len}");
    }
}

#[test]
fn the_files_of_a_revoked_version_wait_a_week_on_duty() {
    let (mut lab, id, [photo, _]) = keep_album(None);
    lab.revoke(0, false);
    lab.run_days(3);
    assert!(adopt_named(lab.copies(), "album 0", lab.today).unwrap_err().message.contains("withdrawn"));
    lab.today += 100;
    lab.restart();
    lab.run_days(3);
    assert_eq!((lab.is_served(id, &photo), lab.is_on_disk(id, &photo)), (false, true));
    lab.run_days(3);
    assert_eq!(list_below(&lab.copies().folder().unwrap().0), [].into());
}

#[test]
fn an_adopted_copy_retains_a_deleted_file_through_later_versions_until_it_is_unpublished() {
    let (mut lab, id, [photo, deleted]) = keep_album(None);
    adopt_named(lab.copies(), "album 0", lab.today).unwrap();
    let next = lab.change(0, vec![photo.clone()], &[deleted.root()]);
    lab.set_offered(true);
    lab.run_days(40);
    lab.restart();
    lab.run_days(1);
    assert!(lab.is_served(next, &photo) && !lab.is_served(id, &deleted) && lab.is_on_disk(id, &deleted));
    assert!(lab.copies().find(id).unwrap().has_retained_files);

    let dir = lab.make_folder("saved");
    let saved = lab.copies().save_files(id.key, "album", &dir).unwrap();
    let roots: Vec<_> =
        lab::list_below(&saved).iter().filter_map(|path| crate::storage::content::find_root(path)).collect();
    assert!(roots.contains(&photo.root()) && roots.contains(&deleted.root()));
    assert!(lab.copies().save_files(id.key, "album", &dir).is_err(), "it replaces nothing");
    lab.revoke(0, true);
    lab.run_days(1);
    assert!(!lab.locate(id, &deleted).exists());
}

#[test]
fn an_adopted_copy_outlasts_its_lease_and_any_lack_of_room_but_not_its_withdrawal() {
    let (mut lab, id, [photo, _]) = keep_album(None);
    lab.run_days(40);
    assert_eq!(adopt_named(lab.copies(), "Album 0/", lab.today).unwrap(), "album 0");
    lab.lose_database();
    lab.restart();
    lab.today += 1_000;
    (3..9).for_each(|seed| _ = lab.publish(&[&File::random(seed, 400_000)]));
    lab.run_days(1);
    assert!(lab.is_served(id, &photo));
    assert!(lab.keep(1_000_000, None).unwrap_err().message.contains("adopted"));
    lab.revoke(0, true);
    lab.run_days(1);
    assert!(!lab.locate(id, &photo).exists() && adopt_named(lab.copies(), "album 0", lab.today).is_err());
}

#[test]
fn a_damaged_film_stays_until_somebody_has_the_right_one_and_a_damaged_tree_needs_nobody() {
    let (mut lab, ..) = keep_album(None);
    let film = File::random(3, MAX_SMALL as usize + 50_000);
    let id = lab.publish(&[&film]);
    lab.run_days(1);
    lab.set_offered(false);
    let (path, mut damaged) = (lab.locate(id, &film), film.bytes.clone());
    let tree = list_below(&path.with_file_name("outboards")).pop_first().unwrap();
    fs::write(&tree, vec![0; fs::read(&tree).unwrap().len()]).unwrap();
    assert!(!lab.is_served(id, &film));
    lab.run_days(1);
    assert!(lab.is_served(id, &film));

    damaged[1 << 20] ^= 1;
    fs::write(&path, &damaged).unwrap();
    lab.stop();
    lab.restart();
    lab.run_days(1);
    assert_eq!(lab.find_state(id), Some(Kept), "a clean stop needs no check");
    lab.restart();
    lab.run_days(1);
    assert_eq!((lab.find_state(id), fs::read(&path).unwrap() == damaged), (Some(Damaged), true));
    lab.set_offered(true);
    lab.run_days(1);
    assert_eq!((lab.find_state(id), lab.is_on_disk(id, &film)), (Some(Kept), true));
}

#[test]
fn a_failed_move_changes_nothing() {
    let (mut lab, id, [photo, _]) = keep_album(Some("disk"));
    let other = lab.publish(&[&photo]);
    lab.run_days(1);
    let (folder, target) = (lab.copies().folder().unwrap(), lab.make_folder("other/neblo-kept-1"));
    for blocked in [id, other] {
        let obstacle = target.join(hex::encode(blocked.key));
        fs::write(&obstacle, "in the way").unwrap();
        assert!(lab.keep(2 * SIZE, Some(&target)).is_err());
        assert_eq!(list_below(&target), [obstacle.clone()].into());
        fs::remove_file(obstacle).unwrap();
    }
    for wrong in [lab.dir.path().join("missing"), folder.find(&id.key).path().to_owned(), "relative".into()] {
        assert!(lab.keep(2 * SIZE, Some(&wrong)).is_err());
    }
    lab.restart();
    lab.run_days(1);
    assert_eq!((lab.copies().folder(), lab.is_served(id, &photo)), (Some(folder), true));
    assert_eq!(lab.copies().ledger().size, SIZE);
}

#[cfg(unix)]
#[test]
fn a_second_path_to_the_same_folder_deletes_nothing_and_the_folder_is_private() {
    use std::os::unix::fs::PermissionsExt;
    let (mut lab, id, [photo, _]) = keep_album(Some("disk"));
    let (link, folder) = (lab.dir.path().join("link"), lab.copies().folder().unwrap().0);
    let read_mode = || fs::metadata(&folder).unwrap().permissions().mode() & 0o777;
    assert_eq!(read_mode(), 0o700);
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o755)).unwrap();
    std::os::unix::fs::symlink(lab.make_folder("disk"), &link).unwrap();
    lab.keep(SIZE, Some(&link)).unwrap();
    lab.run_days(1);
    assert!(lab.copies().folder().unwrap().0.starts_with(&link) && lab.is_served(id, &photo));
    assert_eq!(read_mode(), 0o700);
}

#[test]
fn a_bare_mount_point_is_no_empty_folder_and_off_deletes_when_the_disk_is_back() {
    let (mut lab, id, [photo, _]) = keep_album(None);
    let (folder, drawer) = (lab.copies().folder().unwrap().0, lab.dir.path().join("drawer"));
    fs::rename(&folder, &drawer).and_then(|()| fs::create_dir(&folder)).unwrap();
    lab.restart();
    lab.run_days(1);
    assert_eq!((lab.copies().diagnose(), lab.is_served(id, &photo)), (Some(KeeperTrouble::DiskMissing), false));
    lab.copies().configure(KeepOrder::Off).unwrap();
    lab.restart();
    lab.run_days(1);
    assert_eq!(lab.copies().list_leftovers().len(), 1);
    fs::remove_dir(&folder).and_then(|()| fs::rename(&drawer, &folder)).unwrap();
    lab.run_days(1);
    assert!(!folder.exists() && lab.copies().list_leftovers().is_empty());
}

#[test]
fn a_found_folder_is_neither_cut_down_nor_given_to_another_circle() {
    let (mut lab, id, [photo, _]) = keep_album(Some("disk"));
    let (disk, folder) = (lab.make_folder("disk"), lab.copies().folder().unwrap());
    let circle = std::mem::replace(&mut lab.owner.network, "another circle".into());
    lab.install("stranger");
    assert!(lab.keep(SIZE, Some(&folder.0)).unwrap_err().message.contains("another circle"));
    lab.keep(SIZE, Some(&disk)).unwrap();
    assert_eq!(lab.find_state(id), None);
    lab.copies().configure(KeepOrder::Off).unwrap();

    lab.owner.network = circle;
    lab.install("second");
    assert!(lab.keep(1_000_000, Some(&disk)).is_err());
    lab.copies().configure(KeepOrder::On { size: None, dir: Some(disk) }).unwrap();
    assert!(lab.is_served(id, &photo));
    lab.install("first");
    lab.run_days(1);
    assert!(lab.copies().diagnose().is_some() && !lab.is_served(id, &photo));
}

#[test]
fn a_restored_database_with_less_room_deletes_nothing() {
    let (mut lab, ..) = keep_album(None);
    lab.back_up_database();
    lab.keep(2 * SIZE, None).unwrap();
    let films = [3, 4].map(|seed| lab.publish(&[&File::random(seed, 2_000_000)]));
    lab.run_days(1);
    lab.set_offered(false);
    lab.restore_database();
    lab.run_days(1);
    assert_eq!(films.map(|id| lab.find_state(id)), [Some(Kept); 2]);
}

#[test]
fn what_only_a_restored_database_knows_pushes_out_no_copy() {
    for is_unpublished in [false, true] {
        let (mut lab, album, _) = keep_album(None);
        let old = lab.publish(&[&File::random(3, 1_900_000)]);
        lab.run_days(1);
        lab.back_up_database();
        let film = File::random(4, 1_800_000);
        let new = if is_unpublished {
            lab.revoke(1, true);
            lab.publish(&[&film])
        } else {
            lab.change(1, vec![film], &[])
        };
        lab.run_days(1);
        let states = |lab: &Lab| [album, old, new].map(|id| lab.find_state(id));
        assert_eq!(states(&lab), [Some(Kept), None, Some(Kept)]);
        lab.set_offered(false);
        lab.restore_database();
        lab.run_days(1);
        assert_eq!(states(&lab), [Some(Kept), None, Some(Kept)]);
    }
}

#[test]
fn a_restored_database_forgets_a_deleted_copy_although_no_other_is_new() {
    let (mut lab, album, _) = keep_album(None);
    let old = lab.publish(&[&File::random(3, 1_800_000)]);
    lab.run_days(1);
    lab.back_up_database();
    lab.revoke(1, true);
    lab.run_days(1);
    lab.restore_database();
    // It is too large to replace the deleted copy.
    let new = lab.publish(&[&File::random(4, 1_900_000)]);
    lab.run_days(1);
    assert_eq!([album, old, new].map(|id| lab.find_state(id)), [Some(Kept), None, Some(Kept)]);
}

#[test]
fn a_keeper_waits_for_lost_files_unless_it_may_have_deleted_them() {
    for (is_restored, is_adopted) in [(false, false), (true, true), (true, false)] {
        let (mut lab, id, [photo, _]) = keep_album(None);
        if is_adopted {
            adopt_named(lab.copies(), "album 0", lab.today).unwrap();
        }
        lab.back_up_database();
        lab.run_days(1);
        fs::remove_dir_all(lab.locate(id, &photo).parent().unwrap()).unwrap();
        if is_restored {
            lab.restore_database()
        } else {
            lab.restart()
        }
        lab.run_days(1);
        assert_eq!(lab.find_state(id).is_some(), !is_restored || is_adopted);
        lab.set_offered(true);
        lab.run_days(1);
        assert!(lab.is_served(id, &photo));
        assert_eq!(lab.copies().find(id).unwrap().is_adopted, is_adopted);
    }
}

/// Release 0.2.2 has its copies only in the database, and writes neither records nor a label.
#[test]
fn a_folder_of_release_0_2_2_opens_whole_and_outlasts_a_lost_database() {
    for has_database in [true, false] {
        let (mut lab, id, [photo, _]) = keep_album(None);
        let (copy, folder) = (lab.copies().find(id).unwrap(), lab.copies().folder().unwrap());
        lab.kill();
        folder.find(&id.key).remove_record(id).and_then(|()| folder.remove_label()).unwrap();
        let db = rusqlite::Connection::open(lab.data_dir().join(FILE_NAME)).unwrap();
        db.execute_batch(
            "DROP TABLE kept_records; DROP TABLE copies; ALTER TABLE publications DROP COLUMN sighting;
             ALTER TABLE downloads DROP COLUMN details; DROP INDEX publications_by_patch; DROP INDEX entries_by_patch;
             ALTER TABLE publications DROP COLUMN patch; ALTER TABLE collection_entries DROP COLUMN patch;
             ALTER TABLE collection_entries DROP COLUMN patched_len;
             DROP INDEX downloads_by_destination; DROP INDEX downloads_by_root; DROP INDEX downloads_by_state;
             DROP INDEX publications_by_source; DROP INDEX publications_by_copy; DROP INDEX withdrawals_by_owner;
             DROP INDEX publications_by_root; CREATE INDEX publications_by_root ON publications (root);
             ALTER TABLE publications DROP COLUMN name; DROP TABLE posted_revocations;
             DELETE FROM settings WHERE key != 'keeper'; PRAGMA user_version = 13",
        )
        .unwrap();
        let (admitted, row) = (i64::from(FIRST_DAY) * 86_400, copy.write_row(&copy.lease));
        let values = rusqlite::params![id.key, copy.root(), copy.lease.last_day, admitted, FIRST_DAY, row];
        db.execute("INSERT INTO kept_copies VALUES (?, 0, ?, 1, ?, 1000000, 1, ?, ?, ?)", values).unwrap();
        drop(db);
        if !has_database {
            lab.lose_database();
        }
        lab.restart();
        lab.keep(SIZE, None).unwrap();
        lab.run_days(1);
        assert_eq!((lab.is_served(id, &photo), lab.is_on_disk(id, &photo)), (has_database, true));
        lab.set_offered(!has_database);
        lab.run_round(0);
        lab.lose_database();
        lab.restart();
        lab.run_round(0);
        assert!(lab.is_served(id, &photo));
    }
}

#[test]
fn only_an_explicit_request_ends_a_keeper() {
    let read = |json| match read_order(serde_json::from_str(json).unwrap(), "/data".into()) {
        Ok(KeepOrder::Off) => "off".to_owned(),
        Ok(KeepOrder::On { size, dir }) => format!("{size:?} {dir:?}"),
        Err(_) => "refused".to_owned(),
    };
    for (json, order) in [
        (r#"{"off": true}"#, "off"),
        ("{}", "None None"),
        (r#"{"size": null, "dir": null}"#, r#"None Some("/data")"#),
        (r#"{"off": false}"#, "None None"),
        (r#"{"size": 5}"#, "Some(5) None"),
        (r#"{"size": 5, "dir": null}"#, r#"Some(5) Some("/data")"#),
        (r#"{"dir": "/disk"}"#, r#"None Some("/disk")"#),
        (r#"{"dir": null}"#, r#"None Some("/data")"#),
        (r#"{"off": true, "size": 5}"#, "refused"),
        (r#"{"off": true, "dir": "/disk"}"#, "refused"),
    ] {
        assert_eq!(read(json), order, "{json}");
    }
}
