//! [`MethodError`], into which `?` converts Flock's errors.

use serde::{Deserialize, Serialize};

/// An error that a [method](macro@crate::species) can return to its caller. `?` converts Flock's own
/// errors, `anyhow::Error` and strings into a `MethodError`.
///
/// A `MethodError` holds the text of the error and of its sources, and is encoded as a `String` is. For errors that
/// callers must tell apart, write an enum, and use [`from_flock_errors!`](crate::from_flock_errors).
///
/// A call with an idempotency key doesn't store an error that [may be transient](crate::calls::CallError::TryLater),
/// such as a full outbox.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[error("{0}")]
#[serde(transparent)]
pub struct MethodError(String);

impl MethodError {
    fn with_sources(error: impl std::error::Error + 'static) -> Self {
        let texts: Vec<_> = anyhow::Chain::new(&error).map(ToString::to_string).collect();
        Self(texts.join(": "))
    }
}

impl From<String> for MethodError {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<&str> for MethodError {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl From<anyhow::Error> for MethodError {
    fn from(error: anyhow::Error) -> Self {
        Self(format!("{error:#}"))
    }
}

/// Lets `?` convert Flock's errors into a variant of your own enum, which holds a [`MethodError`].
///
/// ```
/// use flock_actix::birds::BirdName;
/// use flock_actix::{MethodError, from_flock_errors};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// enum PayError {
///     Declined,
///     Flock(MethodError),
/// }
/// from_flock_errors!(PayError::Flock);
///
/// fn payee(name: &str) -> Result<BirdName, PayError> {
///     Ok(BirdName::new(name)?)
/// }
/// assert!(matches!(payee(""), Err(PayError::Flock(_))));
/// ```
#[macro_export]
macro_rules! from_flock_errors {
    ($error:ident :: $variant:ident) => {
        $crate::from_flock_errors!(@each $error, Self::$variant, MethodError);
        $crate::from_flock_errors!(@all $error, |cause| Self::$variant($crate::MethodError::from(cause)));
    };
    (@all $error:ty, $convert:expr) => {
        $crate::from_flock_errors!(@each $error, $convert,
            birds::NameError, calls::CallError, feeds::FollowError, feeds::PublishError,
            in_memory::CheckpointError, jobs::JobError, requests::RequestError, state::OutboxError);
        $crate::__from_cron_error!($error, $convert);
    };
    // One generic impl would conflict with the enum's other `From` impls.
    (@each $error:ty, $convert:expr, $($($source:ident)::+),*) => {
        $(impl ::core::convert::From<$crate::$($source)::+> for $error {
            fn from(error: $crate::$($source)::+) -> Self {
                ($convert)(error)
            }
        })*
    };
}

// A `cfg` inside `from_flock_errors!` would test the features of the user's crate.
#[cfg(feature = "cron")]
#[doc(hidden)]
#[macro_export]
macro_rules! __from_cron_error {
    ($error:ty, $convert:expr) => {
        $crate::from_flock_errors!(@each $error, $convert, reminders::CronError);
    };
}

#[cfg(not(feature = "cron"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __from_cron_error {
    ($error:ty, $convert:expr) => {};
}

from_flock_errors!(@all MethodError, Self::with_sources);
// For a query in a transaction. `from_flock_errors!` leaves it out, because a program may have that impl already.
from_flock_errors!(@each MethodError, Self::with_sources, views::ViewError);
