//! The benches. Each command measures one thing: `cargo measure WHAT`.

use std::process::ExitCode;

#[global_allocator]
static HEAP: flock_tests::heap::Counted = flock_tests::heap::Counted;

fn main() -> ExitCode {
    flock_bench::main()
}
