//! [`InboxRow`], for programs that insert into the inbox from Rust.

use crate::bird::{Durable, Hears, Wire};
use crate::calls::request::{Deferred, Outgoing, Unsent};
use crate::error::CallError;

/// The three columns of a row of the [inbox](crate::inbox). Insert them with the program's own SQL client.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InboxRow {
    /// The name of the bird.
    pub bird: String,
    /// The name of the method.
    pub method: &'static str,
    /// The arguments as JSON.
    pub args: String,
}

impl<B: Hears<M> + Durable, M: Wire> Outgoing<B, M> {
    /// Returns the call as a row for the [inbox](crate::inbox), and doesn't send it. A build fails unless the
    /// method has `#[message(inbox)]`.
    ///
    /// # Errors
    /// [`NotEncodable`](CallError::NotEncodable) if JSON can't hold the arguments, such as a map whose
    /// keys are tuples.
    pub fn into_inbox_row(self) -> Result<InboxRow, CallError> {
        let method = const {
            B::INBOX.expect("the inbox can't call this method; add `#[message(inbox)]` to it")
        };
        let Deferred::Unsent(Some(Unsent { to, message, .. })) = self.0 else {
            return Err(CallError::Interrupted);
        };
        let as_json = || -> serde_json::Result<_> {
            let args = serde_json::to_string(&message)?;
            // Some values don't come back: JSON writes a NaN as `null`.
            serde_json::from_str::<M>(&args).map(|_| args)
        };
        let args = as_json().map_err(|why| {
            CallError::NotEncodable(format!("JSON can't hold the arguments: {why}"))
        })?;
        Ok(InboxRow { bird: to.name().as_str().into(), method, args })
    }
}
