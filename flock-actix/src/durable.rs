//! Durable birds: their state is committed to a store before their answers leave.
//!
//! Uses `store`, `directory`, `codec` and `runtime`. It knows neither actors nor the nest's core.
//! `bird` has the handle [`Stored`](crate::Stored) and runs the handlers, `supervision` polls the
//! actor, and `sleepers` wakes and stops the birds that exist only in the store.
//!
//! The way of a call, from the bird's inbox to the store:
//!
//! - `calls`: admits a message, and recognises the repeat of a keyed call. Its first lines follow
//!   such a call step by step.
//! - `turns`: seals what one run of the bird's code has changed, or discards it.
//! - `gate`: holds the answers of one instance until the state that they could have seen is
//!   committed.
//! - `committer`: commits the changes of many birds together, and repeats failed commits.
//!   `commit_queues`: its lanes, in which small writes pass large ones and those that fail.
//!   `held_up`: the birds whose commits fail or wait alone.
//! - `outbox`: delivers the messages that a bird has committed.
//! - `jobs`: the jobs that a bird has committed, and their slots on this nest.
//!
//! What they work with:
//!
//! - `storage`: the store of one nest, with everything that its birds share.
//! - `record`, `reminders`, `cron`, `receipts`, `key_space`, `copies`: the stored formats.
//! - `effects`: whether jobs or messages have begun or ended between two versions of a record.
//! - `failing`: the work in a row that fails, as operators see it. `retry`: what its kinds share.
//! - `version`: what one commit writes of a bird. `views`: the functions that make its view rows.
//! - `warnings`: risky patterns in a bird's code. `headroom`: birds that come near their limits.
//! - `strays`: the stored birds that no call reaches.
//! - `row_end`: stops or erases a row from outside its instance.
//! - `reads`: reads rows, maps and receipts. `loader`: does so for many birds together.
//! - `trust`: whether another instance of a bird may have run unnoticed.
//! - `outage`: whether the store works. `history`: whether it still has what it has confirmed.

pub(crate) mod calls;
mod commit_queues;
mod committer;
pub(crate) mod copies;
pub(crate) mod cron;
pub(crate) mod effects;
pub(crate) mod failing;
pub(crate) mod gate;
pub(crate) mod headroom;
mod held_up;
pub(crate) mod history;
pub(crate) mod jobs;
pub(crate) mod key_space;
mod loader;
mod outage;
pub(crate) mod outbox;
mod reads;
pub(crate) mod receipts;
pub(crate) mod record;
pub(crate) mod reminders;
pub(crate) mod retry;
pub(crate) mod row_end;
pub(crate) mod storage;
pub(crate) mod strays;
pub(crate) mod trust;
pub(crate) mod turns;
pub(crate) mod version;
pub(crate) mod views;
mod warnings;
