//! The program `bench`, built with planted bugs. `bench simulate --bug` builds and runs it.

use std::process::ExitCode;

fn main() -> ExitCode {
    let words = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
    flock_bench::run(words.collect())
}
