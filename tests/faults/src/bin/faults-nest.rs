//! A nest for the tests of this package.

fn main() -> anyhow::Result<()> {
    flock_faults::nest_program::run()
}
