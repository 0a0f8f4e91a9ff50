//! The commands of `store`, which work on the database and need no nest.
//!
//! - `export`, `import`, `schema`: the commands of these names. `pause`: `pause` and `resume`.
//! - `plain`: writes an export for other tools.
//! - `lines`: the format of an export. `checksums`: the end of each line.
//! - `input`: reads the lines of a file that may be anything.
//! - `one_bird`: finds one bird in an export.

mod checksums;
mod export;
mod import;
mod input;
mod lines;
mod one_bird;
mod pause;
mod plain;
mod schema;

use std::path::Path;

use flock_actix::store::{StoreError, StoreErrorKind};

use crate::arguments::Store;
pub(super) use crate::commands::store::one_bird::bird_in_export;
use crate::environment;
use crate::failure::{Code, Failure, Result};
use crate::output::Output;

pub(super) fn run(output: &Output, command: Store) -> Result {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|why| Code::Refused.because(why))?.block_on(async {
        match command {
            Store::Export(wanted) => export::run(output, wanted).await,
            Store::Import(wanted) => import::run(output, wanted).await,
            Store::Pause(wanted) => pause::pause(output, wanted).await,
            Store::Resume(wanted) => pause::resume(output, wanted).await,
            Store::Schema { store } => schema::run(output, environment::store(store)?).await,
        }
    })
}

/// `None` stands for standard input or output.
fn named(file: &Path) -> Option<&Path> {
    (file != "-").then_some(file)
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        match error.kind() {
            StoreErrorKind::Unavailable => Code::Unreachable.because(error),
            StoreErrorKind::OutcomeUnknown => Code::Unknown
                .because(error)
                .hint("repeat the import: it is refused if this one has taken effect"),
            _ => Code::Refused.because(error),
        }
    }
}
