//! The program that `cargo run` starts. See `--help`.

fn main() -> std::process::ExitCode {
    tour::tour::main()
}
