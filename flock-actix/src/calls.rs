//! Calling birds: the futures of a [`BirdRef`](crate::BirdRef), their errors, and the [`Router`].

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
