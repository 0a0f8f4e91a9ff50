//! Lets actix's [`Recipient`] travel between nests: `#[serde(with = "flock_actix::recipient")]`.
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
//! The field may be part of a message, an answer or a [snapshot](crate::in_memory::Migrate::Snapshot). It may also be a
//! [collection](HoldsRecipients) of recipients. The actor's own nest decodes it as the original. Any other nest gets
//! the recipient of a proxy, which it can pass on. Two recipients of one actor are equal there, too.
//!
//! The manual has a [guide].
//!
#![doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/HEAD/docs/start/actix.md")]
//!
//! # Delivery
//!
//! The messages of one sender arrive in order, and at most once. While the actor's nest is frozen or cut off, they wait
//! on the sender's nest. A bird that moves first waits up to 1 s for its messages to arrive.
//!
//! Up to 64 MiB may wait for one nest, and 16 MiB in the mailbox of one actor. Each message counts with its encoded
//! size plus 128 bytes. Further casts are dropped, logged and [counted](crate::watching::Counters::lost_casts), so
//! `try_send` never reports a full mailbox.
//!
//! As in actix, `send` has no deadline unless you add a `timeout`. Every other failure is `MailboxError::Closed`, and the
//! log has the cause. A call that has left its nest is handled even if its caller stops waiting.
//!
//! A durable bird's message to a recipient leaves at once, even if the turn is undone. A [feed](crate::feeds) waits for
//! the commit.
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
//! A firewall that refuses connections, instead of dropping them, looks like the end of the process. A recipient never
//! connects again, but its actor can send a new one. A nest that joins after a process has ended doesn't know that,
//! so it disconnects the recipients of that process only after five minutes.
//!
//! The recipient of a bird's own `ctx.address()` ends with that instance. A
//! [`BirdRecipient`](crate::calls::BirdRecipient) follows the bird.
//!
//! # Where a recipient is refused
//!
//! It ends with its process, so Flock refuses to encode it in all that is kept: arguments, stored state, reminders, jobs,
//! the outbox, and the answers of keyed calls. The calls of a transaction, feeds, and other formats such as JSON refuse
//! it too. So a client of your server can't forge one.

// For contributors: `delivery::recipients` carries the messages. These files know their types.
//
// - `containers`: the collections that the attribute accepts.
// - `local_actor`: puts received messages into an actor's mailbox.
// - `proxy`: stands for an actor on another nest.
// - `thread_order`: keeps one thread's messages to several proxies in order.

mod containers;
pub(crate) mod local_actor;
mod proxy;
mod thread_order;

use std::any::{TypeId, type_name};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use actix::{Recipient, WeakRecipient};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use crate::cluster::delivery::decode;
use crate::cluster::delivery::recipients::endpoints::{Destination, MailboxKey};
use crate::cluster::delivery::recipients::registry::{
    AnyRecipient, AnyWeakRecipient, Registration,
};
use crate::cluster::delivery::recipients::wire::Address;
use crate::engine::bird::Wire;
pub use crate::recipient::containers::HoldsRecipients;
use crate::recipient::local_actor::LocalActor;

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
        let plane = decode::exporting_nest().ok_or_else(|| ser::Error::custom(MISPLACED))?;
        let register = || -> Registration<Arc<dyn Destination>> {
            registration(self, LocalActor::shared(self.clone()))
        };
        let exported = plane.recipients.registry.export(&plane, mailbox_key(self), &register);
        let (nest, id) = exported.map_err(ser::Error::custom)?;
        Address(nest, id, self.connected()).serialize(to)
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let plane = decode::importing_nest().ok_or_else(|| de::Error::custom(MISPLACED))?;
        let address = Address::deserialize(from)?;
        let new_proxy = || {
            let (recipient, connection) = proxy::new::<M>(&plane, &address);
            let registration = registration(&recipient, connection);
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

/// actix compares recipients by the address of their mailbox, and shows that only to a `Hasher`.
pub(crate) fn mailbox_key<M: Wire>(recipient: &Recipient<M>) -> MailboxKey {
    let mut address = MailboxAddress(0);
    recipient.hash(&mut address);
    MailboxKey(address.0, TypeId::of::<M>())
}

struct MailboxAddress(usize);

impl Hasher for MailboxAddress {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = usize::from_ne_bytes(bytes.try_into().expect("actix hashes one `usize`"));
    }

    fn finish(&self) -> u64 {
        self.0 as u64
    }
}
