//! What the data plane asks of a nest's storage, such as the row of a bird that a call is waiting for.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{FirstCall, SpeciesId, with_labels};

use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::reply::ReplyTo;
use crate::cluster::delivery::stored_names::BirdStore;
use crate::cluster::overload::load::{Load, Wait};
use crate::durable::format::record::Record;
use crate::durable::jobs::limits::service;
use crate::durable::storage::Storage;
use crate::store::{Row, Status};

impl BirdStore for Arc<Storage> {
    fn look_up(&self, entry: Arc<BirdEntry>, info: CallInfo) {
        let reads = self.reads.clone();
        entry.home.clone().spawn(async move {
            let found = match reads.load_with_retries(&entry.name).await {
                Ok(None) => Ok(None),
                Ok(Some(row)) => {
                    entry.with(|state| state.keep_looked_up(row.clone()));
                    first_call(&entry.home, row, &info).transpose()
                }
                Err(error) => Err(CallError::NotStored { reason: error.to_string() }),
            };
            entry.home.on_looked_up(&entry, &info, found);
        });
    }

    fn on_jobs_call(&self, plane: &Arc<DataPlane>, body: &[u8], reply: ReplyTo) {
        service::on_call(plane, self, body, reply);
    }

    fn on_step(&self, body: &[u8], reply: ReplyTo) {
        self.transactions.held_birds.deliver(body, reply);
    }

    fn load(&self) -> Load {
        let now = self.clocks.now();
        // The gauges measure only the operations that are running, so they would show no wait between the retries at
        // a failing store.
        let commits =
            if self.has_problem() { Wait::ENDLESS } else { self.committer.gauge.read(now) };
        let jobs_lag = self.jobs.types().iter().any(|slots| slots.lags(self.clocks.system_time()));
        Load { reads: self.reads.wait(now), commits, jobs_lag, ..Load::default() }
    }

    fn has_problem(&self) -> bool {
        self.client.problem().is_some()
    }

    fn unwritten_for(&self) -> Option<Duration> {
        Some(self.directory.as_ref()?.unwritten_for())
    }

    fn close(&self) -> Box<dyn Send> {
        self.rollback_detector.close();
        self.reads.close();
        Box::new(self.committer.close())
    }
}

/// The request that wakes a stored bird. `None` if the row belongs to no bird.
fn first_call(
    plane: &DataPlane,
    row: Row,
    info: &CallInfo,
) -> Option<Result<FirstCall, CallError>> {
    let &CallInfo { species, made, .. } = info;
    // A stopped bird keeps its name with its state, even if a new one couldn't get that name.
    let keeps_reserved_name = row.status == Status::Stopped
        && plane.species(species).is_some_and(|own| {
            own.name == row.species && plane.reserved_for(&row.name, own).is_some()
        });
    (row.status == Status::Live || keeps_reserved_name).then(|| {
        if SpeciesId::of(&row.species) != species {
            return Err(CallError::WrongSpecies { actual: Some(row.species) });
        }
        let record =
            Record::decode(&row.record).map_err(|reason| CallError::NotHatched { reason })?;
        Ok(FirstCall {
            name: row.name,
            species,
            args: with_labels(record.args, &record.labels),
            made,
        })
    })
}
