//! The program `bench`, built with planted bugs. `bench simulate --bug` builds and runs it.

use std::process::ExitCode;

fn main() -> ExitCode {
    flock_bench::main()
}
