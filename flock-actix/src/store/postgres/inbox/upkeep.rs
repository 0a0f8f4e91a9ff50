//! Remembers the inbox that this nest has opened, and tells what is wrong with it.

use std::sync::{Mutex, OnceLock};

use tokio_postgres::Client;

use crate::base::runtime::lock;
use crate::store::inbox::sql::Names;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::inbox::exposure;

#[derive(Debug, Default)]
pub(in crate::store::postgres) struct Upkeep {
    flock: OnceLock<String>,
    exposure: Mutex<Option<String>>,
}

impl Upkeep {
    pub(super) fn on_open(&self, flock: &str) {
        self.flock.get_or_init(|| flock.into());
    }

    pub(super) fn is_open(&self) -> bool {
        self.flock.get().is_some()
    }

    pub(in crate::store::postgres) async fn check(&self, db: &Client) -> Result<(), Failure> {
        let Some(flock) = self.flock.get() else { return Ok(()) };
        match exposure::find(db, &Names::of(flock)?).await {
            // A server may close its catalog to this user, and a role may be dropped meanwhile.
            Err(failure) if failure.is_rolled_back() => {
                tracing::debug!("can't check who may use the inbox: {}", failure.text());
            }
            found => *lock(&self.exposure) = found?,
        }
        Ok(())
    }

    pub(in crate::store::postgres) fn warning(&self) -> Option<String> {
        lock(&self.exposure).clone()
    }
}
