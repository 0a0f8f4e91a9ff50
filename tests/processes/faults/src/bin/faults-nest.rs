//! A nest for the tests of this package.

use flock_faults::{deploys, ledgers, nest_program};

fn main() -> anyhow::Result<()> {
    match std::env::args().nth(1).as_deref() {
        Some(deploys::MODE) => deploys::serve(),
        Some(ledgers::MODE) => ledgers::serve(),
        _ => nest_program::run(),
    }
}
