//! The `neblo` program.

use std::hint::black_box;
use std::process::ExitCode;

fn main() -> ExitCode {
    keep_freed_memory();
    neblo_platform::process::run_main(neblo_app::internal::main)
}

/// Makes glibc keep up to 8 MiB of freed memory for each thread, twice the size of the largest block that it has freed.
///
/// Otherwise, a relay spends a fifth of its processor time on giving buffers back to the system and getting new ones.
fn keep_freed_memory() {
    drop(black_box(Vec::<u8>::with_capacity(4 << 20)));
}
