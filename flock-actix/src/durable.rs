//! Durable birds: their state is committed to a store before their answers leave.
//!
//! Uses `store`, `codec` and `runtime`. It knows neither actors nor the nest's core. `bird` has
//! the handle [`Stored`](crate::Stored), `supervision` marks the turns of a bird, and `sleepers`
//! wakes and stops the birds that exist only in the store.
//!
//! The way of a change, from the bird's handler to the store:
//!
//! - `turns`: seals what one run of the bird's code has changed, or drops it after a panic.
//! - `gate`: holds the answers of one instance until the state that they could have seen is
//!   committed.
//! - `committer`: commits the changes of many birds together, and repeats failed commits.
//!
//! What they work with:
//!
//! - `storage`: the store of one nest, with everything that its birds share.
//! - `record`: the stored format. `version`: what one commit writes of a bird.
//! - `receipts`: what a bird notes about the keyed calls and outbox messages that it has handled.
//! - `outbox`: the messages that a bird has sent through its state. `outboxes`: their
//!   number and age on this nest.
//! - `reminders`: the reminders of one bird. `firing`: the one that is being handled.
//!   `at_risk`: the handlers that nothing repeats.
//! - `warnings`: risky patterns in a bird's code. `headroom`: birds that come near their limits.
//! - `row_end`: stops or erases a row from outside its instance.
//! - `loader`: reads the rows, or the receipts, of many birds together.
//! - `trust`: whether another instance of a bird may have run unnoticed.
//! - `outage`: whether the store works. `history`: whether it still has what it has confirmed.

pub(crate) mod calls;
mod committer;
pub(crate) mod gate;
pub(crate) mod headroom;
pub(crate) mod history;
mod loader;
mod outage;
pub(crate) mod outbox;
pub(crate) mod receipts;
pub(crate) mod record;
pub(crate) mod reminders;
pub(crate) mod row_end;
pub(crate) mod storage;
pub(crate) mod trust;
pub(crate) mod turns;
pub(crate) mod version;
mod warnings;
