//! New variants and fields of older types.

use std::fmt::Debug;
use std::hash::Hash;

use flock_actix::watching::Flag;
use flock_actix::{BirdName, CallError, NestName, Problem, RequestError, StartError};

implement!(Flag => Copy, Debug, Hash, Ord, Send, Sync);

fn variants(error: StartError, problem: Problem) {
    let _ = (CallError::Discarded, RequestError::ItemsLeft, StartError::DuplicateJob("Mail"));
    fields! { error:
        StartError::BadSchedule { species: &'static str, why: String }
    }
    fields! { problem:
        Problem::WorkFails { work: String, error: String }
        Problem::InboxFails { rows: u64, why: String }
        Problem::JobsWait { species: &'static str, birds: usize, example: String }
        Problem::JobsPaused { job_type: &'static str, ignored_by: Option<NestName> }
        Problem::JobLimitsIgnored { job_type: String, nest: NestName }
        Problem::BirdsFlagged {
            flag: Flag, species: String, subject: String, birds: usize, examples: Vec<BirdName>
        }
    }
}

#[test]
fn flags_have_their_released_names() {
    assert_eq!(const { Flag::LostChanges.as_str() }, "lost_changes");
    assert_eq!(Flag::LossyUpgrade.as_str(), "lossy_upgrade");
    assert_eq!(Flag::Stranded.as_str(), "stranded");
    assert_eq!(Flag::LeftOutOfView.as_str(), "left_out_of_view");
    assert_eq!(Flag::LeftoverSchedule.as_str(), "leftover_schedule");
}
