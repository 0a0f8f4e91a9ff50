//! What a nest knows of the tables for views, which another nest may create at any time.
//!
//! A commit that doesn't use them leaves a gap for each of its birds, through their trigger.

use std::sync::Mutex;

use tokio_postgres::Client;

use crate::base::runtime::lock;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::views::catalog;
use crate::store::views::Kept;
use crate::store::{Status, StoreError, Write};

#[derive(Debug, Default)]
pub(in crate::store::postgres) struct ViewTables(Mutex<TableStatus>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum TableStatus {
    #[default]
    Absent,
    Usable,
    Unusable,
}

impl ViewTables {
    /// Whether they were usable at this nest's last check.
    pub(in crate::store::postgres) fn are_usable(&self) -> bool {
        *lock(&self.0) == TableStatus::Usable
    }

    pub(in crate::store::postgres) fn on_found(&self) {
        *lock(&self.0) = TableStatus::Usable;
    }

    /// A failover can lose the tables, and a permission can be revoked. Commits go on without them.
    pub(in crate::store::postgres) fn on_failure(&self, failure: &Failure) {
        if self.are_usable() && failure.code().is_some_and(|state| state.code().starts_with("42")) {
            *lock(&self.0) = TableStatus::Unusable;
        }
    }

    /// Like [`catalog::has_tables`], but doesn't ask again once they are usable.
    pub(in crate::store::postgres) async fn find(&self, db: &Client) -> Result<bool, Failure> {
        if self.are_usable() {
            return Ok(true);
        }
        let found = catalog::has_tables(db).await;
        match &found {
            Ok(true) => self.on_found(),
            Err(Failure::Store(_)) => *lock(&self.0) = TableStatus::Unusable,
            Ok(false) | Err(_) => {}
        }
        found
    }

    /// Returns whether a commit of these writes uses the tables. Refuses a transaction whose views this nest can't
    /// update: it would leave gaps in views that the birds' own nests keep complete.
    pub(in crate::store::postgres) async fn for_commit(
        &self,
        db: &Client,
        writes: &[Write],
    ) -> Result<bool, Failure> {
        let must_check = match *lock(&self.0) {
            TableStatus::Usable => return Ok(true),
            TableStatus::Absent => writes.iter().any(keeps_views),
            TableStatus::Unusable => writes.iter().any(needs_views),
        };
        if !must_check {
            return Ok(false);
        }
        match self.find(db).await {
            Err(Failure::Store(why)) if writes.iter().any(needs_views) => {
                let text = format!("the transaction's birds have views, but on this nest {why}");
                let birds = writes
                    .iter()
                    .filter(|write| needs_views(write))
                    .map(|write| write.row.name.clone());
                Err(StoreError::views_forbidden(text).due_to(birds).into())
            }
            Err(Failure::Store(_)) => Ok(false),
            found => found,
        }
    }
}

/// Whether the trigger would leave a needless gap. For a deletion it leaves none.
fn keeps_views(write: &Write) -> bool {
    write.row.status != Status::Deleted && write.changes.views.kept != Kept::None
}

fn needs_views(write: &Write) -> bool {
    write.group.is_some() && keeps_views(write) && write.changes.views.kept != Kept::All
}
