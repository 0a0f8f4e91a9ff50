//! Compares the output of a demonstration with its README.

use std::process::Command;

/// Runs `program` without arguments.
///
/// # Panics
/// If the program fails, or if its standard output differs from the first `text` block in `readme`.
#[track_caller]
pub fn assert_output(program: &str, readme: &str) {
    assert_output_of(&mut Command::new(program), readme);
}

/// Like [`assert_output`], for a command with settings of its own.
#[track_caller]
pub fn assert_output_of(command: &mut Command, readme: &str) {
    let (_, block) = readme.split_once("```text\n").expect("the README has no text block");
    let (expected, _) = block.split_once("```").expect("the text block has no end");
    let output = command.output().expect("cannot run the program");
    let [stdout, stderr] =
        [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success(), "{}\n{stdout}{stderr}", output.status);
    assert!(stdout == expected, "README:\n{expected}\nprogram:\n{stdout}{stderr}");
}
