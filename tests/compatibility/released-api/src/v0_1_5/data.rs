//! New variants and fields of older types.

use std::fmt::Debug;
use std::hash::Hash;

use flock_actix::watching::Bottleneck;
use flock_actix::web::HttpError;
use flock_actix::{CallError, FollowError, Problem};

implement!(Bottleneck => Copy, Debug, Hash, Ord, Send, Sync);

fn variants(problem: Problem) {
    let _ = (FollowError::BadUser, [Bottleneck::Store, Bottleneck::Threads, Bottleneck::Placement]);
    fields! { problem:
        Problem::WorkFails { job_type: Option<String> }
        Problem::JobsFail { job_type: &'static str, attempts: u64, error: String }
        Problem::JobsWait { job_type: Option<String> }
        Problem::InboxFails { advice: String, error: Option<String> }
        Problem::ViewNeedsAttention { advice: String, error: Option<String> }
        Problem::StoreNeedsAttention { advice: String, error: Option<String> }
        Problem::Shedding { bottleneck: Bottleneck }
    }
}

#[test]
fn a_call_that_is_shed_tells_its_client_when_to_try_again() {
    let error = HttpError::from(CallError::Busy);
    let seconds: Option<u32> = error.retry_after();
    assert_eq!((error.status(), seconds.is_some()), (503, true));
}
