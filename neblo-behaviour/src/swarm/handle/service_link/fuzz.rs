//! Fuzzes links to services. A damaged link never counts as a name.

use super::{Target, write_link};
use neblo_fuzz::{Run, fuzz_tests};

fn fuzz(run: Run) {
    let samples = [write_link(&[0xa7; 32], "phone book/1"), "phone book/1".to_owned()];
    run.fuzz_text("link to a library's service", &samples, |text| {
        let Ok(target) = Target::parse(text) else { return false };
        let name = String::from_utf8(target.query.clone()).unwrap();
        let again = target.key.map_or(name.clone(), |key| write_link(&key, &name));
        assert_eq!(Target::parse(&again), Ok(target));
        true
    });
}

fuzz_tests!(fuzz);
