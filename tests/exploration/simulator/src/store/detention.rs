//! Holds up the commits of one host on their way to the store, for as long as a scenario wants.

use flock_actix::store::{StoreError, StoreFuture};
use tokio::sync::oneshot;

use crate::ledger;
use crate::store::tables::Tables;
use crate::store::{Client, Fault, Operation, Server, WRITE};

#[derive(Default)]
pub(super) struct Detention {
    host: Option<String>,
    commits: Vec<Operation>,
}

impl Server {
    pub(crate) fn detained_commits(&self) -> usize {
        self.client.way().detention.commits.len()
    }

    pub(crate) fn lose_detained_commits(&self) {
        self.client.way().detention.commits.clear();
    }

    /// Ends the detention, and applies its commits, whether or not their nests still wait.
    pub(crate) fn release_commits(&mut self) {
        let detention = std::mem::take(&mut self.client.way().detention);
        for commit in detention.commits {
            ledger::note("store", "gets a detained commit");
            commit(&mut self.tables);
        }
    }
}

impl Client {
    pub(crate) fn detain_commits(&self) {
        ledger::note("store", format_args!("detains the commits of {}", self.host));
        self.way().detention.host = Some(self.host.clone());
    }

    /// Sends a commit to the store, unless it is detained. While the store is away, no answer gets back.
    pub(super) fn send_commit(
        &self,
        commit: impl FnOnce(&mut Tables) -> Result<Vec<bool>, StoreError> + Send + 'static,
    ) -> StoreFuture<'_, Vec<bool>> {
        let is_away = move || self.fault() == Some(Fault::Away);
        if is_away() || self.way().detention.host.as_ref() != Some(&self.host) {
            return self.travel(WRITE, commit);
        }
        let (answer, answered) = oneshot::channel();
        // The send fails if the nest has stopped waiting.
        self.way().detention.commits.push(Box::new(|tables| drop(answer.send(commit(tables)))));
        Box::pin(async move {
            let answer = answered.await.ok().filter(|_| !is_away());
            answer.ok_or_else(|| StoreError::new(WRITE, "a simulated fault"))?
        })
    }
}
