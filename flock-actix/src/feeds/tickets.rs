//! Brings a follower's call together with its seat in a mirror.
//!
//! The snapshot comes as the call's answer, and the position among the events comes over the tap.
//! Either may be first. Both carry the number of a ticket.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use tokio::sync::oneshot;

use crate::feeds::follower::Follower;
use crate::feeds::mirror::Seat;
use crate::feeds::record::Record;
use crate::runtime::lock;

/// A follower, and where to send its seat and the presence list at that position.
type Holder = (Weak<Follower>, oneshot::Sender<(Seat, Record)>);

#[derive(Default)]
pub(super) struct Tickets(Mutex<BTreeMap<u64, Holder>>);

/// Is valid until it is redeemed or dropped.
pub(super) struct Ticket<'a> {
    tickets: &'a Tickets,
    pub(super) number: u64,
    pub(super) seat: oneshot::Receiver<(Seat, Record)>,
}

impl Tickets {
    pub(super) fn issue(&self, number: u64, follower: &Arc<Follower>) -> Ticket<'_> {
        let (to, seat) = oneshot::channel();
        lock(&self.0).insert(number, (Arc::downgrade(follower), to));
        Ticket { tickets: self, number, seat }
    }

    pub(super) fn redeem(&self, number: u64) -> Option<Holder> {
        lock(&self.0).remove(&number)
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.tickets.redeem(self.number);
    }
}
