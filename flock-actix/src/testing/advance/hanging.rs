//! The attempts that a test expects to hang, and the jobs that wait for their slots.

use flock_proto::BirdName;

use crate::delivery::DataPlane;
use crate::delivery::bird_entry::BirdPhase;
use crate::durable::jobs::stored::{Stage, StoredJob};
use crate::durable::storage::Storage;
use crate::runtime::test_time::{PendingAttempt, TestTime};
use crate::store::Row;
use crate::testing::advance::nests::Nests;
use crate::testing::advance::survey::Survey;

/// The hanging attempts on each nest. There are none during a plain `advance`.
pub(super) struct Hanging<'a>(Vec<OnNest<'a>>);

struct OnNest<'a> {
    plane: &'a DataPlane,
    attempts: Vec<(BirdName, PendingAttempt)>,
}

impl<'a> Hanging<'a> {
    pub(super) fn of(nests: &'a Nests<'_>) -> Self {
        let all = nests
            .with_times()
            .map(|(nest, time)| OnNest { plane: nest.plane(), attempts: time.hanging() });
        Self(all.collect())
    }

    pub(super) fn note_time_outs(&self, time: &TestTime, survey: &mut Survey) {
        for (bird, attempt) in self.0.iter().flat_map(|it| &it.attempts) {
            survey.note_due(attempt.times_out_at.since(time.now()), bird);
        }
    }

    /// Whether this job of the row can't go on until a hanging attempt ends.
    pub(super) fn blocks(&self, row: &Row, job: &StoredJob) -> bool {
        match job.stage {
            _ if job.ends_as.is_some() => false,
            Stage::Running { .. } => {
                self.0.iter().flat_map(|it| &it.attempts).any(|(_, it)| it.key == job.key)
            }
            Stage::Ready { .. } => {
                self.0.iter().any(|it| it.runs(&row.name) && it.lacks_slot(row, job))
            }
            Stage::Pausing { .. } | Stage::Ended { .. } => false,
        }
    }
}

impl OnNest<'_> {
    fn runs(&self, bird: &BirdName) -> bool {
        let entry = self.plane.table.find(bird.as_str(), bird.hash64());
        entry.is_some_and(|it| it.phase() == BirdPhase::Running)
    }

    fn lacks_slot(&self, row: &Row, job: &StoredJob) -> bool {
        let kinds = Storage::of(self.plane).map_or(&[][..], |it| it.jobs.kinds_of(&row.species));
        let kind = kinds.iter().find(|kind| kind.message == job.message);
        kind.is_some_and(|kind| {
            self.attempts.iter().filter(|(_, it)| it.job_type == kind.type_id).count()
                >= kind.at_once
        })
    }
}
