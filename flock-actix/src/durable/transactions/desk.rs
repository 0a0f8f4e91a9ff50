//! Passes the steps of coordinators to the birds that they hold on this nest. They bypass the birds' mailboxes,
//! in which other calls wait meanwhile.

use std::sync::{Arc, Mutex};

use flock_proto::NestId;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::codec::decode;
use crate::collections::SortedMap;
use crate::delivery::DataPlane;
use crate::delivery::reply::ReplyTo;
use crate::durable::transactions::limits::{LEASE, LOOK_EVERY, MAX_CALLS};
use crate::durable::transactions::wire::Step;
use crate::error::CallError;
use crate::runtime::lock;

#[derive(Clone, Default)]
pub(crate) struct Desk(Arc<Mutex<Tickets>>);

#[derive(Default)]
struct Tickets {
    last: u64,
    open: SortedMap<u64, mpsc::Sender<Box<Order>>>,
}

pub(super) struct Order {
    pub(super) step: Step,
    pub(super) reply: ReplyTo,
}

/// The steps for one held bird. Once this is dropped, they fail with `Interrupted`.
pub(super) struct Steps {
    desk: Desk,
    plane: Arc<DataPlane>,
    pub(super) coordinator: NestId,
    pub(super) ticket: u64,
    orders: mpsc::Receiver<Box<Order>>,
}

impl Desk {
    pub(super) fn open(&self, plane: Arc<DataPlane>, coordinator: NestId) -> Steps {
        let (to, orders) = mpsc::channel(2 * MAX_CALLS);
        let mut tickets = lock(&self.0);
        tickets.last += 1;
        let ticket = tickets.last;
        tickets.open.insert(ticket, to);
        Steps { desk: self.clone(), plane, coordinator, ticket, orders }
    }

    /// Whether no bird is held, and each write that was handed over is settled.
    pub(super) fn is_clear(&self) -> bool {
        lock(&self.0).open.is_empty()
    }

    pub(crate) fn pass_on(&self, body: &[u8], reply: ReplyTo) {
        let (ticket, step) = match decode::<(u64, Step)>(body) {
            Ok(decoded) => decoded,
            Err(error) => return reply.fail(error),
        };
        let order = Box::new(Order { step, reply });
        let sent = match lock(&self.0).open.get(&ticket) {
            Some(bird) => bird.try_send(order).map_err(|it| it.into_inner()),
            None => Err(order),
        };
        if let Err(order) = sent {
            order.reply.fail(CallError::Interrupted);
        }
    }
}

impl Steps {
    /// Returns the next step, or `None` if the lease has ended or the coordinator's nest has gone.
    pub(super) async fn next(&mut self) -> Option<Order> {
        let end = self.plane.now() + LEASE;
        loop {
            if let Ok(order) = timeout(LOOK_EVERY, self.orders.recv()).await {
                return order.map(|it| *it);
            }
            if self.plane.now() >= end || self.plane.view().member(self.coordinator).is_none() {
                return None;
            }
        }
    }
}

impl Drop for Steps {
    fn drop(&mut self) {
        lock(&self.desk.0).open.remove(&self.ticket);
        while let Ok(order) = self.orders.try_recv() {
            order.reply.fail(CallError::Interrupted);
        }
    }
}
