//! [`HttpError`], and what the client of a web service learns about each of Flock's errors.

use std::borrow::Cow;
use std::error::Error;
use std::io::Write as _;

use flock_proto::{NameError, Shown};
use tracing::subscriber::NoSubscriber;

use crate::base::error::{
    CallError, FollowError, GroupError, LogError, MethodError, RequestError, Taken,
    TransactionRefusal, ViewError,
};

/// The result of an HTTP handler that uses `?` on Flock's errors.
pub type HttpResult<T> = Result<T, HttpError>;

/// An HTTP status, and a text that is fit for the client. With the feature `actix-web` or `axum`, a
/// handler can return it.
///
/// `?` converts Flock's errors into an `HttpError`. The texts of those errors may quote a panic, the database or
/// another user's input, so the client gets a fixed text. For a status from 500 on, the conversion logs the whole error
/// as a warning with the target `flock_actix::web`, or to standard error if `tracing` has no subscriber.
///
/// | status | error |
/// |---|---|
/// | 400 | an invalid name, id, idempotency key, cursor or presence |
/// | 404 | No such bird exists. |
/// | 409 | The bird exists already, or a unique value is taken. |
/// | 410 | The reply for this idempotency key was erased with its bird. |
/// | 413 | A transaction has too many birds or calls. |
/// | 422 | The idempotency key was used for another request. |
/// | 500 | a panic, a [`MethodError`], or a mistake in the program |
/// | 503 | The bird, the view or the store is unavailable or overloaded. [`CallError::Busy`] adds `Retry-After`, and isn't logged. |
/// | 504 | No reply has arrived, and the request may have taken effect. |
///
/// An `anyhow::Error` gets the status of the first of Flock's errors among its causes, or else 500. A variant with
/// `#[error(transparent)]` hides its error from that search.
///
/// Implement `From` for the errors of your own methods:
///
/// ```
/// use flock_actix::MethodError;
/// use flock_actix::web::HttpError;
///
/// enum PayError { Declined, Flock(MethodError) }
///
/// impl From<PayError> for HttpError {
///     fn from(error: PayError) -> Self {
///         match error {
///             PayError::Declined => Self::new(402, "the card was declined"),
///             PayError::Flock(error) => error.into(),
///         }
///     }
/// }
/// assert_eq!(HttpError::from(PayError::Declined).status(), 402);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct HttpError {
    status: u16,
    text: Cow<'static, str>,
    is_shed: bool,
}

impl HttpError {
    const BAD_NAME: Self = Self::fixed(400, "the name or id is invalid");
    const NOT_FOUND: Self = Self::fixed(404, "not found");
    const INTERNAL: Self = Self::fixed(500, "internal error");
    const UNAVAILABLE: Self = Self::fixed(503, "unavailable; try again later");
    const UNAVAILABLE_IN_DOUBT: Self =
        Self::fixed(503, "unavailable; the request may have taken effect");
    const BUSY: Self =
        Self { is_shed: true, status: 503, text: Cow::Borrowed("too busy; try again later") };
    const NO_ANSWER: Self = Self::fixed(504, "no reply; the request may have taken effect");

    /// Makes an error whose text the client gets. A status outside 400 to 599 becomes 500.
    pub fn new(status: u16, text: impl Into<Cow<'static, str>>) -> Self {
        let status = if (400..600).contains(&status) { status } else { 500 };
        Self { status, text: text.into(), is_shed: false }
    }

    /// Returns the status, which is from 400 to 599.
    pub const fn status(&self) -> u16 {
        self.status
    }

    /// Returns the seconds for the header `Retry-After`, if the request was [shed](crate::Builder::shed_after).
    pub const fn retry_after(&self) -> Option<u32> {
        if self.is_shed { Some(1) } else { None }
    }

    /// Logs what the client doesn't learn.
    fn caused_by(self, cause: &(dyn Error + 'static)) -> Self {
        // A shed request isn't logged, because the nest logs each period of overload once.
        if self.status >= 500 && !self.is_shed {
            log(self.status, cause);
        }
        self
    }

    const fn fixed(status: u16, text: &'static str) -> Self {
        Self { status, text: Cow::Borrowed(text), is_shed: false }
    }
}

/// An error that a handler can pass on to its client.
pub(crate) trait ForClient: Error + Sized + 'static {
    fn for_client(&self) -> HttpError;

    /// Like `for_client`, and logs what the client doesn't learn.
    fn reported(&self) -> HttpError {
        self.for_client().caused_by(self)
    }
}

fn log(status: u16, error: &(dyn Error + 'static)) {
    let texts: Vec<_> = anyhow::Chain::new(error).map(ToString::to_string).collect();
    let text = texts.join(": ");
    tracing::warn!(target: "flock_actix::web", status, "a request has failed: {}", Shown(&text));
    // Otherwise nobody would learn the cause.
    if tracing::dispatcher::get_default(|dispatch| dispatch.is::<NoSubscriber>()) {
        let _ = writeln!(std::io::stderr(), "a request has failed with {status}: {}", Shown(&text));
    }
}

impl ForClient for CallError {
    fn for_client(&self) -> HttpError {
        match self {
            Self::BadKey => HttpError::fixed(400, "an idempotency key must have 1 to 255 bytes"),
            Self::NoSuchBird | Self::WrongSpecies { .. } => HttpError::NOT_FOUND,
            Self::Erased => {
                HttpError::fixed(410, "the request was handled, and its reply was erased")
            }
            Self::Discarded => {
                HttpError::fixed(410, "the request was handled, but a restore may have undone it")
            }
            Self::KeyReused => {
                HttpError::fixed(422, "the idempotency key was used for another request")
            }
            Self::Transaction(
                TransactionRefusal::NoNestForClaims | TransactionRefusal::Abandoned,
            ) => HttpError::UNAVAILABLE,
            Self::Transaction(
                TransactionRefusal::TooManyBirds | TransactionRefusal::TooManyCalls,
            ) => HttpError::fixed(413, "the request has too many parts"),
            Self::Crashed
            | Self::Unfinished
            | Self::Transaction(_)
            | Self::NotDecodable(_)
            | Self::NotEncodable(_)
            | Self::Unbound => HttpError::INTERNAL,
            Self::NotHeard
            | Self::Grounded { .. }
            | Self::NotHatched { .. }
            | Self::NoEligibleNest
            | Self::NoQuorum
            | Self::NotStored { .. }
            | Self::TryLater { .. } => HttpError::UNAVAILABLE,
            Self::Busy => HttpError::BUSY,
            Self::Overloaded | Self::Leaving => HttpError::UNAVAILABLE_IN_DOUBT,
            Self::TimedOut | Self::OutcomeUnknown | Self::Interrupted => HttpError::NO_ANSWER,
        }
    }
}

impl ForClient for GroupError {
    fn for_client(&self) -> HttpError {
        match self {
            Self::BadName(error) => error.for_client(),
            Self::Full | Self::NoMember => HttpError::UNAVAILABLE,
            Self::SameName(_) => HttpError::INTERNAL,
            Self::Call(error) => error.for_client(),
        }
    }
}

impl ForClient for FollowError {
    fn for_client(&self) -> HttpError {
        match self {
            // Following again is always safe.
            Self::Call(CallError::Overloaded | CallError::Leaving) => HttpError::UNAVAILABLE,
            Self::Call(error) => error.for_client(),
            Self::BadPresence(_) => HttpError::fixed(400, "the name or its value is invalid"),
            Self::BadUser => HttpError::fixed(400, "the user's name is invalid"),
            Self::Refused => HttpError::fixed(403, "refused"),
            Self::Stopped => HttpError::NOT_FOUND,
            Self::NoFeed => HttpError::INTERNAL,
            Self::TooManyFollowers { .. } | Self::TooManyPresent => HttpError::UNAVAILABLE,
        }
    }
}

impl ForClient for RequestError {
    fn for_client(&self) -> HttpError {
        match self {
            Self::BadName(_) => HttpError::BAD_NAME,
            Self::NoSuchBird | Self::NoSuchNest | Self::NoSuchMessage => HttpError::NOT_FOUND,
            Self::AlreadyExists { .. } => HttpError::fixed(409, "it exists already"),
            Self::HatchFailed(_)
            | Self::NoEligibleNest
            | Self::UnknownSpecies { .. }
            | Self::RolledBack
            | Self::Withdrawn
            | Self::Leaving
            | Self::NoQuorum => HttpError::UNAVAILABLE,
            Self::Store(_) | Self::MessagesLeft(_) | Self::ItemsLeft | Self::Closed => {
                HttpError::UNAVAILABLE_IN_DOUBT
            }
            Self::TimedOut | Self::NotRolledBack(_) => HttpError::NO_ANSWER,
            _ => HttpError::INTERNAL,
        }
    }
}

impl ForClient for ViewError {
    fn for_client(&self) -> HttpError {
        match self {
            Self::BadCursor => HttpError::fixed(400, "the cursor is invalid"),
            Self::BoundTooLong(_) => HttpError::fixed(400, "the text to look for is too long"),
            Self::Incomplete { .. } | Self::Unknown(_) | Self::Store(_) | Self::Closed => {
                HttpError::UNAVAILABLE
            }
            _ => HttpError::INTERNAL,
        }
    }
}

impl ForClient for LogError {
    fn for_client(&self) -> HttpError {
        match self {
            Self::Store(_) | Self::Closed => HttpError::UNAVAILABLE,
            _ => HttpError::INTERNAL,
        }
    }
}

impl ForClient for Taken {
    fn for_client(&self) -> HttpError {
        HttpError::new(409, self.to_string())
    }
}

impl ForClient for NameError {
    fn for_client(&self) -> HttpError {
        HttpError::BAD_NAME
    }
}

/// Its text may be that of any error that the method has passed on with `?`.
impl ForClient for MethodError {
    fn for_client(&self) -> HttpError {
        HttpError::INTERNAL
    }
}

macro_rules! convert {
    ($($source:ty),*) => {
        $(impl From<$source> for HttpError {
            fn from(error: $source) -> Self {
                error.reported()
            }
        })*

        /// `None` if this isn't one of Flock's errors.
        fn recognise(error: &(dyn Error + 'static)) -> Option<HttpError> {
            error.downcast_ref::<HttpError>().cloned()
                $(.or_else(|| error.downcast_ref::<$source>().map(ForClient::for_client)))*
        }
    };
}

convert!(
    CallError,
    FollowError,
    GroupError,
    LogError,
    MethodError,
    NameError,
    RequestError,
    Taken,
    ViewError
);

impl From<anyhow::Error> for HttpError {
    fn from(error: anyhow::Error) -> Self {
        // The chain hides the type of a value that was given to `context`.
        let as_context = || error.downcast_ref().map(CallError::for_client);
        let known = error.chain().find_map(recognise).or_else(as_context);
        known.unwrap_or(Self::INTERNAL).caused_by(&*error)
    }
}
