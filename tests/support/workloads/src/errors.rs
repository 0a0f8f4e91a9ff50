//! Sorts the errors of calls by what their documentation promises.

use flock_actix::calls::CallError;

/// Whether the error says that nothing has changed.
pub const fn is_refusal(error: &CallError) -> bool {
    matches!(
        error,
        CallError::NotStored { .. }
            | CallError::TryLater { .. }
            | CallError::NotHatched { .. }
            | CallError::Grounded { .. }
            | CallError::WrongSpecies { .. }
            | CallError::NotHeard
            | CallError::Unbound
            | CallError::NoEligibleNest
            | CallError::NoQuorum
    )
}
