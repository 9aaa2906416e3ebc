//! Tests many small publications. Virtual time counts their round trips and pauses, and no processor time.

use super::{super::harness::now, *};

fn name_note(number: usize) -> String {
    format!("note-{number}.txt")
}

/// Publishes so many notes, and returns their links. Each holds its name.
fn publish_notes(circle: &Circle, count: usize) -> Vec<String> {
    let write = |name: String| circle.write(&name, name.as_bytes());
    (0..count).map(|number| circle.nodes[PUBLISHER].publish(&write(name_note(number)), &[])).collect()
}

/// Gets links with one command, into a new folder. Also returns how long that took.
fn get_all(circle: &Circle, number: usize, links: &[String], folder: &str) -> (Finished, Duration) {
    let folder = circle.dir.path().join(folder);
    fs::create_dir(&folder).unwrap();
    let mut args = vec!["get", "--json", "-o", folder.to_str().unwrap()];
    args.extend(links.iter().map(String::as_str));
    let began = now();
    (circle.run(number, &args), now() - began)
}

fn count_kept(circle: &Circle) -> usize {
    circle.report()["copies"].as_array().unwrap().iter().filter(|it| it["state"] == "kept").count()
}

#[test]
fn small_files_share_their_round_trips_and_are_reported_in_order() {
    let circle = Circle::start(5, "1GB");
    circle.run(KEEPER, &["keep", "off"]).expect(0);
    let mut links = publish_notes(&circle, 12);
    // The first download builds the path.
    get_all(&circle, FRIEND, &links[..1], "first").0.expect(0);
    let (_, one) = get_all(&circle, FRIEND, &links[..1], "one");
    let (finished, twelve) = get_all(&circle, FRIEND, &links, "twelve");
    assert!(twelve < 4 * one, "one took {one:?}, and twelve {twelve:?}");
    let events = finished.expect(0).json();
    let read_name =
        |event: &Value| Some(event["name"].as_str().or(event["path"].as_str())?.rsplit(['/', '\\']).next()?.to_owned());
    let names: Vec<_> = events.iter().filter_map(read_name).collect();
    let expected: Vec<_> = (0..12).flat_map(|number| [name_note(number), name_note(number)]).collect();
    assert_eq!(names, expected, "each starts and ends before the next one");

    // Of two files with one name, the first gets it, although it takes longer.
    let larger = bytes(500_000, 1);
    links[1] = circle.nodes[PUBLISHER].publish(&circle.write(&format!("other/{}", name_note(2)), &larger), &[]);
    get_all(&circle, FRIEND, &links[..4], "clash").0.expect(7);
    let read = |number| fs::read(circle.dir.path().join("clash").join(name_note(number))).unwrap();
    assert!(read(2) == larger && read(3) == name_note(3).as_bytes());
}

#[test]
#[ignore = "runs in .ci/long-tests"]
fn no_limit_and_no_pause_holds_up_hundreds_of_copies_and_downloads() {
    const COUNT: usize = 300;
    let circle = Circle::start(5, "1GB");
    circle.run(KEEPER, &["keep", "off"]).expect(0);
    let links = publish_notes(&circle, COUNT);
    let (_, few) = get_all(&circle, FRIEND, &links[..COUNT / 10], "few");
    let (finished, many) = get_all(&circle, FRIEND, &links, "many");
    finished.expect(0);
    assert!(many < 12 * few, "a tenth took {few:?}, and all {many:?}");

    circle.run(KEEPER, &["keep", "1GB"]).expect(0);
    // At 20 streams a second, they took more than ten seconds.
    wait_until(Duration::from_secs(7), "all are kept", || (count_kept(&circle) == COUNT).then_some(()));
}
