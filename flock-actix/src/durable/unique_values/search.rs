//! Finds the claims of an owner whose values are no longer known.

use std::fmt::Display;

use flock_proto::BirdName;

use crate::durable::format::record::Record;
use crate::durable::storage::client::PATIENCE;
use crate::durable::unique_values::bird::Claim;
use crate::durable::unique_values::name;
use crate::error::RequestError;
use crate::flock::Flock;
use crate::store::{Row, Status};

const PAGE: usize = 256;

impl Flock {
    /// Returns the birds that keep an owner's [claims](crate::transactions::Transaction::claim) of one kind.
    /// [Deleting](Self::delete) them frees the values. This reads all claims, so use it only for repairs, such
    /// as after an erasure.
    ///
    /// # Errors
    /// Those of [`stored_state`](Self::stored_state).
    pub async fn claims_of(
        &self,
        kind: &'static str,
        owner: impl Display,
    ) -> Result<Vec<BirdName>, RequestError> {
        let owner = Some(owner.to_string());
        let mut found = Vec::new();
        let mut after = None;
        loop {
            let page =
                self.stored_birds::<Claim>(after.as_ref().map(BirdName::as_str), PAGE).await?;
            let Some(last) = page.last() else { return Ok(found) };
            after = Some(last.name.clone());
            let names = page.into_iter().map(|it| it.name);
            let names = names.filter(|it| name::kind_of(it) == Some(kind)).collect();
            for row in load(self, names).await? {
                if owner_in(self, &row).map_err(RequestError::UnreadableState)? == owner {
                    found.push(row.name);
                }
            }
        }
    }
}

async fn load(flock: &Flock, names: Vec<BirdName>) -> Result<Vec<Row>, RequestError> {
    let storage = flock.require_storage()?;
    let load = async move {
        storage.store.load(&storage.flock, &names).await.map_err(RequestError::Store)
    };
    flock.run_detached(PATIENCE, load).await
}

fn owner_in(flock: &Flock, row: &Row) -> Result<Option<String>, String> {
    if row.status == Status::Deleted {
        return Ok(None);
    }
    let Some(state) = Record::decode(&row.record)?.state else { return Ok(None) };
    flock.plane().decode(&state.value).map_err(|error| error.to_string())
}
