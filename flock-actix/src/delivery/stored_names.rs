//! Finds the birds that the registry doesn't know because they sleep in the store, and wakes them.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, FirstCall, Hlc, Input, MessageId, SpeciesId, with_labels};

use crate::codec;
use crate::delivery::DataPlane;
use crate::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::delivery::call_info::{CallInfo, NEVER_STARTS, WAKE};
use crate::delivery::envelope::fail_all;
use crate::durable::format::record::Record;
use crate::durable::storage::Storage;
use crate::error::CallError;
use crate::older;
use crate::store::{Row, Status};

/// A message that makes a durable bird check its row if it is awake. Like [`WAKE`], it is handled as
/// a `Chirp`.
pub(crate) const CHECK: MessageId = MessageId::of("flock.check");

impl DataPlane {
    /// Returns the store in which this call's bird may be asleep, if the call may wake it.
    pub(super) fn storage_for(&self, info: &CallInfo) -> Option<&Arc<Storage>> {
        self.storage.get().filter(|_| {
            info.made > NEVER_STARTS
                && self.species(info.species).is_some_and(|it| it.rules.durable)
                && !older::may_include_0_1_0(&self.view.load())
        })
    }

    /// Reads the row of a bird that calls are waiting for, and then asks the nest's core for the
    /// bird. The row decides its arguments and labels.
    pub(super) fn look_up(&self, storage: &Arc<Storage>, entry: &Arc<BirdEntry>, info: CallInfo) {
        if !entry.with(|state| state.begin_look_up()) {
            return;
        }
        let (storage, entry) = (storage.clone(), entry.clone());
        self.spawn(async move {
            let (plane, name) = (&entry.home, &entry.name);
            let call = match storage.reads.load_patiently(name).await {
                Ok(None) => Ok(None),
                Ok(Some(row)) => {
                    entry.with(|state| state.keep_looked_up(row.clone()));
                    first_call(row, &info).transpose()
                }
                Err(error) => Err(CallError::NotStored { reason: error.to_string() }),
            };
            entry.with(|state| state.end_look_up(matches!(call, Ok(None))));
            match call {
                Ok(Some(call)) => {
                    plane.check_stored_labels(&call);
                    plane.nest.submit(Input::FirstCall(call));
                }
                Ok(None) => plane.want_unstored(name.clone(), &info),
                Err(error) => {
                    if let CallError::NotHatched { reason } = &error {
                        plane.report_bad_row(info.species, name, reason);
                    }
                    plane.refuse(&entry, &info, &error);
                }
            }
        });
    }

    /// Reports the missing labels of a sleeping bird. Its caller can't, as only the row has them.
    fn check_stored_labels(&self, call: &FirstCall) {
        let labels: Vec<_> = call.args.needs(call.species).labels().map(String::from).collect();
        if !labels.is_empty() {
            self.check_labels(self.need_of(call.species, &labels));
        }
    }

    /// Fails the waiting messages for the species of `info`. The others are routed again.
    fn refuse(self: &Arc<Self>, entry: &Arc<BirdEntry>, info: &CallInfo, error: &CallError) {
        let waiting = self
            .table
            .enter(entry, BirdPhase::Gone, |state| matches!(state.phase, BirdPhase::Waiting(_)));
        let (refused, others): (Vec<_>, Vec<_>) =
            waiting.into_iter().partition(|it| it.info().species == info.species);
        refused
            .iter()
            .filter(|it| !it.info().is_call)
            .for_each(|_| self.lose_cast(&entry.name, error));
        fail_all(refused, error);
        self.release(entry, others, None);
    }

    /// Calls a bird, so that it wakes if it is asleep. It doesn't if it was stopped after `made`.
    pub(crate) async fn wake(
        self: &Arc<Self>,
        name: &BirdName,
        species: SpeciesId,
        made: Hlc,
        within: Duration,
    ) -> Result<(), CallError> {
        self.signal(name, CallInfo { made, ..CallInfo::new(self.me(), species, WAKE) }, within)
            .await
    }

    /// Makes sure that no instance of a bird runs on a row that has been replaced.
    pub(crate) async fn check_row(
        self: &Arc<Self>,
        name: &BirdName,
        species: SpeciesId,
        within: Duration,
    ) -> Result<(), CallError> {
        self.signal(name, CallInfo::new(self.me(), species, CHECK), within).await
    }

    async fn signal(
        self: &Arc<Self>,
        name: &BirdName,
        info: CallInfo,
        within: Duration,
    ) -> Result<(), CallError> {
        let body = codec::encode_for("", self.format(), &())?.0.to_vec();
        self.call_encoded(name.as_str(), info, &body, within).await
    }
}

/// The request that wakes a stored bird. `None` if the row belongs to no bird.
fn first_call(row: Row, info: &CallInfo) -> Option<Result<FirstCall, CallError>> {
    let &CallInfo { species, made, .. } = info;
    (row.status == Status::Live).then(|| {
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
