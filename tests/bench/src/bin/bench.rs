//! The benches. Each command measures one thing: `cargo measure WHAT`.

use std::process::ExitCode;

#[global_allocator]
static HEAP: flock_tests::heap::Counted = flock_tests::heap::Counted;

fn main() -> ExitCode {
    // Lossy conversion is fine. A non-UTF-8 argument is rejected anyway, so the converted text only
    // appears in the error message.
    let words: Vec<_> =
        std::env::args_os().skip(1).map(|w| w.to_string_lossy().into_owned()).collect();
    // Benches need a nest program to spawn, but `cargo run --bin bench` builds only this binary.
    // This binary therefore doubles as the nest program.
    if words.first().is_some_and(|word| word == flock_bench::AS_NEST) {
        return match flock_tests::nest_program::run() {
            Ok(()) => ExitCode::SUCCESS,
            Err(e) => {
                eprintln!("nest-under-test: {e:#}");
                ExitCode::FAILURE
            }
        };
    }
    if let Some(played) = words.first().and_then(|word| flock_bench::play(word)) {
        return match played {
            Ok(()) => ExitCode::SUCCESS,
            Err(e) => {
                eprintln!("{}: {e:#}", words.concat());
                ExitCode::FAILURE
            }
        };
    }
    flock_bench::run(words)
}
