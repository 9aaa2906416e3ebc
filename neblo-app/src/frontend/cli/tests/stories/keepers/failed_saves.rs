//! Tests that a command fails if the database refuses its change, and that no key is lost then.

use rusqlite::Connection;

use super::*;

/// Makes a node's database refuse new rows in a table, until this is dropped.
struct Refusal(Connection);

impl Refusal {
    fn begin(node: &Node, table: &str) -> Self {
        let database = open_database(node);
        let trigger =
            format!("CREATE TRIGGER refusal BEFORE INSERT ON {table} BEGIN SELECT RAISE(FAIL, 'worn out'); END");
        database.execute_batch(&trigger).unwrap();
        Self(database)
    }
}

impl Drop for Refusal {
    fn drop(&mut self) {
        self.0.execute_batch("DROP TRIGGER refusal").unwrap();
    }
}

fn open_database(node: &Node) -> Connection {
    Connection::open(node.data_dir.join("neblo.sqlite")).unwrap()
}

fn count_rows(node: &Node, table: &str) -> i64 {
    open_database(node).query_row(&format!("SELECT count(*) FROM {table}"), [], |row| row.get(0)).unwrap()
}

#[track_caller]
fn check_failure(node: &Node, table: &str, args: &[&str]) {
    let _refusal = Refusal::begin(node, table);
    let said = node.run(args).expect(1).stderr;
    assert!(said.contains("worn out"), "{said}");
}

#[test]
fn a_failed_save_fails_its_command_and_loses_no_key() {
    let circle = Circle::start(4, "10MB");
    let publisher = &circle.nodes[PUBLISHER];
    // The second failure comes after the announcement, as a power cut could. The key that withdraws the row is on the disk by then.
    let diary = circle.write("diary", b"dear diary");
    for table in ["withdrawals", "publications"] {
        check_failure(publisher, table, &["publish", diary.to_str().unwrap()]);
    }
    assert_eq!(count_rows(publisher, "withdrawals"), 1);

    circle.publish_kept(&diary);
    check_failure(publisher, "revocations", &["unpublish", "diary"]);
    wait_until(SOON, "the keeper is told all the same", || {
        circle.report()["copies"].as_array()?.is_empty().then_some(())
    });
    assert_eq!(count_rows(publisher, "publications"), 1);
    publisher.run(&["unpublish", "diary"]).expect(0);
    assert_eq!(["publications", "revocations"].map(|table| count_rows(publisher, table)), [0, 1]);

    check_failure(&circle.nodes[KEEPER], "settings", &["remove", "3"]);
    circle.run(KEEPER, &["remove", "3"]).expect(0);
}
