//! A nest as a process of its own, which tests control through its standard input.

fn main() -> anyhow::Result<()> {
    flock_tests::nest_program::run()
}
