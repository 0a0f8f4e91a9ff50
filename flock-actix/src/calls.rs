//! Sending messages to birds.
//!
//! Begin with the [`Router`], an actor that takes `Call` and `Cast`, or with a bird's [`BirdRef`](crate::BirdRef). A
//! call waits for the reply, and a cast has none. `CallError` says whether a failed call may have been handled.

pub use crate::base::error::CallError;
pub use crate::durable::calls::durable_call::DurableCall;
pub use crate::durable::calls::until_some::{MaybeOutcome, UntilSome};
pub use crate::engine::bird::Chirp;
pub use crate::engine::calls::deferred_casts::send_now;
pub use crate::engine::calls::recipient::{BirdRecipient, RecipientRequest};
pub use crate::engine::calls::request::{Outgoing, Reply};
pub use crate::engine::calls::router::{Call, Cast};
pub use crate::engine::calls::try_send::TrySend;
pub use crate::engine::flock::router::Router;
