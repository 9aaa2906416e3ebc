//! Hands one parser to libFuzzer, which keeps the inputs that reach new code. Only the script `guided` compiles this module.

use std::panic::AssertUnwindSafe;
use std::{env, fs};

/// Fuzzes the parser that `NEBLO_FUZZ_PARSER` names, and ends the process. Any other parser is only listed, with its number of samples.
pub(crate) fn fuzz_if_chosen(parser: &str, samples: &[Vec<u8>], check: impl Fn(&[u8]) -> bool) {
    if env::var("NEBLO_FUZZ_PARSER").as_deref() != Ok(parser) {
        println!("\nPARSER {} {parser}", samples.len());
        return;
    }
    for (number, sample) in samples.iter().enumerate() {
        fs::write(format!("corpus/sample-{number}"), sample).expect("the script has made the folder");
    }
    // The first panic ends the process, so nobody sees what it has left behind.
    let check = &AssertUnwindSafe(check);
    bolero::check!().for_each(move |input: &[u8]| _ = (**check)(input));
}
