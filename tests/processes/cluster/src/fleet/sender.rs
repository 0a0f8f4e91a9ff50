//! Sends numbered messages to the devices, in every way.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::rc::Rc;
use std::sync::Arc;

use actix::prelude::*;
use flock_actix::groups::Group;
use flock_actix::{BirdRef, Call, Cast, Flock};
use serde_bytes::ByteBuf;

use crate::fleet::biller::{Biller, Charge};
use crate::fleet::device::{Device, Echo, GROUP, Notice, Pass, Reading};
use crate::fleet::habits::Defer;
use crate::fleet::tally::{Mark, Tally};
use crate::fleet::{BUSY_DEVICES, Report, Way};

pub(super) struct Sender {
    flock: Flock,
    number: u32,
    devices: u32,
    group: Group<Notice>,
    session: Recipient<Reading>,
    /// A `Recipient` is an actor with a mailbox, so each keeps only its own order.
    recipients: BTreeMap<u32, Recipient<Reading>>,
    sent: BTreeMap<Way, u32>,
    outcomes: Rc<Outcomes>,
}

#[derive(Default)]
struct Outcomes {
    /// The answers and echoes that haven't come yet.
    awaited: Cell<usize>,
    failed: RefCell<Vec<(Way, u32, String)>>,
}

impl Outcomes {
    fn add(&self, count: isize) {
        self.awaited.update(|awaited| awaited.saturating_add_signed(count));
    }

    fn note(&self, mark: Mark, outcome: Result<(), impl Debug>) {
        self.failed
            .borrow_mut()
            .extend(outcome.err().map(|error| (mark.way, mark.number, format!("{error:?}"))));
    }
}

/// A plain actor, such as that of a connection.
struct Session(Arc<Tally>, Rc<Outcomes>);

impl Actor for Session {
    type Context = Context<Self>;
}

impl Handler<Reading> for Session {
    type Result = ();

    fn handle(&mut self, Reading(mark, _): Reading, _: &mut Context<Self>) {
        self.0.note(mark);
        self.1.add(-1);
    }
}

impl Sender {
    pub(super) fn new(flock: Flock, number: u32, devices: u32, tally: Arc<Tally>) -> Self {
        let outcomes = Rc::<Outcomes>::default();
        let session = Session(tally, outcomes.clone()).start().recipient();
        let group = flock.group(GROUP).expect("a valid name");
        Self {
            flock,
            number,
            devices,
            group,
            session,
            recipients: BTreeMap::new(),
            sent: BTreeMap::new(),
            outcomes,
        }
    }

    pub(super) fn device(&self, id: u32) -> BirdRef<Device> {
        self.flock.by_id(id).expect("a valid name")
    }

    /// Sends the next message of a way. Every other one goes to a busy device.
    pub(super) fn send(&mut self, way: Way, bytes: usize) {
        let count = self.sent.entry(way).or_default();
        let number = std::mem::replace(count, *count + 1);
        let among = if number.is_multiple_of(2) { BUSY_DEVICES } else { self.devices };
        let device = (number / 2).wrapping_mul(7919).wrapping_add(self.number) % among;
        let mark = Mark { sender: self.number, way, number, device };
        let (bird, reading) = (self.device(device), Reading(mark, ByteBuf::from(vec![7; bytes])));
        match way {
            Way::Cast => bird.do_send(reading),
            Way::TrySend => self.outcomes.note(mark, bird.try_send(reading)),
            Way::Call => self.call(mark, bird.send(reading)),
            Way::RouterCast => self.flock.router().do_send(Cast::new(&bird, reading)),
            Way::RouterCall => {
                let call = self.flock.router().send(Call::new(&bird, reading));
                self.call(mark, async { call.await.expect("the router runs") });
            }
            Way::Recipient => {
                self.recipients.entry(device).or_insert_with(|| bird.into()).do_send(reading)
            }
            Way::BirdRecipient => bird.recipient::<Reading>().do_send(reading),
            Way::Broadcast => self.group.broadcast(Notice(reading)),
            Way::CallOne => self.call(mark, self.group.call_one(Notice(reading))),
            Way::Passed => bird.do_send(Pass(reading, self.device((device + 1) % self.devices))),
            Way::Echo => {
                self.outcomes.add(1);
                bird.do_send(Echo(reading, self.session.clone()));
            }
            Way::Deferred => bird.do_send(Defer(mark)),
            Way::Buffered => {
                let biller = self.flock.by_id::<Biller>(device % BUSY_DEVICES);
                biller.expect("a valid name").do_send(Charge(mark));
            }
        }
    }

    fn call<E: Debug>(&self, mark: Mark, call: impl IntoFuture<Output = Result<(), E>> + 'static) {
        let outcomes = self.outcomes.clone();
        outcomes.add(1);
        actix::spawn(async move {
            outcomes.note(mark, call.await);
            outcomes.add(-1);
        });
    }

    pub(super) fn awaited(&self) -> usize {
        self.outcomes.awaited.get()
    }

    pub(super) fn fill(&self, report: &mut Report) {
        report.sent = self.sent.iter().map(|(way, count)| (*way, *count)).collect();
        report.failed.clone_from(&self.outcomes.failed.borrow());
    }
}
