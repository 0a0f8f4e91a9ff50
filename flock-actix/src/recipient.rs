//! Sends an actix [`Recipient`] to other nests: mark its field with `#[serde(with = "flock_actix::recipient")]`.
//!
//! ```
//! use actix::prelude::*;
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Message, Serialize, Deserialize)]
//! #[rtype(result = "()")]
//! struct Line(String);
//!
//! #[derive(Message, Serialize, Deserialize)]
//! #[rtype(result = "()")]
//! struct Connect {
//!     #[serde(with = "flock_actix::recipient")]
//!     session: Recipient<Line>,
//! }
//! ```
//!
//! The field may be part of a message, a reply or a bird's [snapshot](crate::in_memory::Migrate::Snapshot). It may also
//! be a [collection](HoldsRecipients) of recipients. The actor's own nest deserializes the original recipient. Any
//! other nest gets a proxy, which it can pass on. Two recipients of one actor are equal on every nest.
//!
//! The manual has a [guide].
//!
#![doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/actors/porting.md")]
//!
//! # Delivery
//!
//! The messages of one sender arrive in order, and at most once. While the actor's nest is frozen or cut off, they wait
//! on the sender's nest. A bird that moves first waits up to 5 s for its messages to arrive.
//!
//! Up to 512 MiB may wait for one nest, and half of [`inbox_bytes`](crate::Builder::inbox_bytes) in one actor's
//! mailbox. A small process has lower limits. Each message counts with its serialized size plus 128 bytes. Further
//! casts are dropped, logged and [counted](crate::watching::Counters::lost_casts). `try_send` reports a full mailbox
//! only on the actor's own nest, and only if the recipient isn't from [`register`].
//!
//! As in actix, `send` has no deadline unless you add a `timeout`. Every other failure is `MailboxError::Closed`, and
//! the log has the cause. A call that has left its nest is handled even if its caller stops waiting.
//!
//! A durable bird's message to a recipient is sent at once, even if the bird's changes are then undone. A
//! [feed](crate::feeds) waits for the commit.
//!
//! # The end of a recipient
//!
//! **An actor whose recipient was sent runs until it stops itself.** Nests count no references, so dropping all
//! addresses no longer stops it. A nest knows up to a million recipients, and refuses values with further ones.
//!
//! | event | when `connected()` turns false on other nests |
//! |---|---|
//! | The actor stops. | within 40 ms, plus 20 ms for each 1,000 recipients that its nest knows |
//! | Its nest leaves. | at once |
//! | Its process ends, or starts again. | within a few seconds, if its port refuses connections or has a new nest |
//! | Its nest is silent, because it is frozen or cut off, or its machine is gone. | after five minutes |
//!
//! With [`monitor()`], an actor gets a message at that moment.
//!
//! A firewall that refuses connections, instead of dropping them, looks like the end of the process. A recipient never
//! reconnects, but its actor can send a new one. A nest that joins after a process has ended disconnects that process's
//! recipients only after five minutes.
//!
//! # A recipient that follows its bird
//!
//! A bird's `ctx.address()` ends with that instance, for example in a move. `Recipient::from(bird_ref)` reaches the
//! bird by its name instead, wherever it runs. Give that to workers, and keep it in fields:
//!
//! ```
//! # use actix::prelude::*; use flock_actix::bird; use flock_actix::birds::{Bird, Hatching};
//! # #[derive(Message, serde::Serialize, serde::Deserialize)] #[rtype(result = "()")] struct Finished;
//! # impl Actor for Scheduler { type Context = Context<Self>; }
//! # impl Handler<Finished> for Scheduler { type Result = (); fn handle(&mut self, _: Finished, _: &mut Context<Self>) {} }
//! struct Scheduler {
//!     me: Recipient<Finished>, // in place of `ctx.address().recipient()`
//! }
//!
//! bird!(Scheduler as "scheduler" { Finished });
//!
//! impl Bird for Scheduler {
//!     type Args = ();
//!     async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
//!         Ok(Scheduler { me: bird.bird_ref::<Self>().into() })
//!     }
//! }
//! # fn main() {}
//! ```
//!
//! - Its messages are the casts and calls of a [`BirdRef`](crate::BirdRef), with their order and limits. But `send`
//!   begins at once, and waits for up to an hour.
//! - Two recipients of one bird are equal on a nest.
//! - You can send it like any other recipient, and it outlives the nest that has sent it.
//! - `connected()` stays true even if the bird is stopped, because the name can be started again.
//! - Once its own nest has left, its messages are dropped with a warning. So let workers finish before `leave`.
//!
//! # Where a recipient is refused
//!
//! A recipient ends with its process, so Flock refuses to serialize it in anything that is kept: arguments, stored
//! state, reminders, jobs, the outbox, and replies to calls with an idempotency key. It is also refused in a
//! transaction's calls, in feeds, and in other formats such as JSON. So a client of your server can't forge one.

// For contributors: `delivery::recipients` carries the messages. These files know their types.
//
// - `containers`: the collections that the attribute accepts.
// - `local_actor`: puts received messages into an actor's mailbox.
// - `proxy`: stands behind a recipient, and forwards its messages to a `remote_actor` or a `bird`.
// - `mailbox_key`: tells recipients apart.
// - `monitor`: tells an actor of their ends. `registration`: gives a bird a new one after each loss.
// - `thread_order`: keeps one thread's messages to several proxies in order.

mod bird;
mod containers;
pub(crate) mod local_actor;
pub(crate) mod mailbox_key;
mod monitor;
mod proxy;
mod registration;
mod remote_actor;
mod thread_order;

use std::any::type_name;
use std::sync::Arc;

use actix::{Recipient, WeakRecipient};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use crate::cluster::delivery::decode;
use crate::cluster::delivery::recipients::endpoints::Destination;
use crate::cluster::delivery::recipients::registry::{
    AnyRecipient, AnyWeakRecipient, Connection, Registration,
};
use crate::cluster::delivery::recipients::wire::Address;
use crate::engine::bird::Wire;
use crate::engine::calls::recipient::BirdRecipient;
pub use crate::recipient::containers::HoldsRecipients;
use crate::recipient::local_actor::LocalActor;
use crate::recipient::mailbox_key::mailbox_key;
pub use crate::recipient::monitor::monitor;
use crate::recipient::proxy::Proxy;
pub use crate::recipient::registration::register;
use crate::recipient::remote_actor::RemoteActor;

const MISPLACED: &str = "a `Recipient` ends with its process, so it can only be part of a message, an answer or a \
    snapshot that isn't stored; send it to the running bird, and keep it in a plain field; a `BirdRef` fits anywhere";

/// Writes where the actors are. serde calls this.
///
/// # Errors
/// The value [can't have](self#where-a-recipient-is-refused) a recipient, or the nest knows too many.
pub fn serialize<T: HoldsRecipients, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
    value.write(to)
}

/// Reads what [`serialize`] has written. serde calls this.
///
/// # Errors
/// As for [`serialize`].
pub fn deserialize<'de, T: HoldsRecipients, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    T::read(from)
}

impl<M: Wire> HoldsRecipients for Recipient<M> {
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let exporting = decode::exporting_nest();
        let is_sent = exporting.is_some();
        let plane = exporting.or_else(decode::measuring_nest);
        let plane = plane.ok_or_else(|| ser::Error::custom(MISPLACED))?;
        if let Some(bird) = plane.recipients.bird_proxies.bird_of(mailbox_key(self)) {
            return Address::of_bird(bird).serialize(to);
        }
        let register = || -> Registration<Arc<dyn Destination>> {
            registration(self, LocalActor::shared(self.clone()))
        };
        let (registry, key) = (&plane.recipients.registry, mailbox_key(self));
        let (nest, id) = if is_sent {
            registry.export(&plane, key, &register).map_err(ser::Error::custom)?
        } else {
            registry.preview(&plane, key)
        };
        Address(nest, id, self.connected(), None).serialize(to)
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let plane = decode::importing_nest().ok_or_else(|| de::Error::custom(MISPLACED))?;
        let address = Address::deserialize(from)?;
        if let Some(bird) = address.3 {
            return Ok(BirdRecipient::of_target(bird, plane).into());
        }
        let new_proxy = || {
            let proxy = Proxy::new(RemoteActor::new(&plane, &address));
            let recipient = proxy.recipient::<M>();
            let registration = registration(&recipient, proxy as Connection);
            (Box::new(recipient) as AnyRecipient, registration)
        };
        let imported = plane.recipients.registry.import(&plane, &address, &new_proxy);
        let recipient = imported.map_err(de::Error::custom)?.downcast().map_err(|_| {
            de::Error::custom(format_args!("the recipient isn't one for `{}`", type_name::<M>()))
        })?;
        Ok(*recipient)
    }
}

fn registration<M: Wire, T>(recipient: &Recipient<M>, strong: T) -> Registration<T> {
    Registration { key: mailbox_key(recipient), weak: Box::new(recipient.downgrade()), strong }
}

impl<M: Wire> AnyWeakRecipient for WeakRecipient<M> {
    fn upgrade(&self) -> Option<AnyRecipient> {
        Some(Box::new(Self::upgrade(self)?))
    }
}
