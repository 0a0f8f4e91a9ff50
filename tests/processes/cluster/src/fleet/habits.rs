//! The ways in which actix programs leave work for later. Each ends with a note in the tally.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use actix::prelude::*;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tokio::time::sleep;

use crate::fleet::BUSY_DEVICES;
use crate::fleet::device::{Device, Reading};
use crate::fleet::tally::{Mark, Tally};

/// How long each piece of work takes.
const WORK: Duration = Duration::from_millis(200);

/// The mark's number chooses the habit.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Defer(pub(super) Mark);

#[derive(Message)]
#[rtype(result = "()")]
struct Later(Mark);

/// What `started` has set up. The other devices lack it, or their ticks would keep the cores busy.
#[derive(Default)]
pub(super) struct Habits {
    child: Option<Addr<Child>>,
}

impl Device {
    pub(super) fn set_habits_up(&mut self, id: u32, ctx: &mut Context<Self>) {
        if id >= BUSY_DEVICES && !id.is_multiple_of(50) {
            return;
        }
        self.habits.child = Some(Child(self.tally.clone()).start());
        ctx.run_interval(5 * WORK, |device, ctx| _ = ctx.spawn(sleep(WORK).into_actor(device)));
        if id.is_multiple_of(4) {
            let me = ctx.address();
            actix::spawn(async move {
                while me.connected() {
                    sleep(50 * WORK).await;
                }
            });
        }
    }

    fn note_later(&self, mark: Mark) -> impl ActorFuture<Self, Output = ()> + use<> {
        sleep(WORK).into_actor(self).map(move |(), device, _| device.tally.note(mark))
    }
}

impl Handler<Defer> for Device {
    type Result = ();

    fn handle(&mut self, Defer(mark): Defer, ctx: &mut Context<Self>) {
        let reading = Reading(mark, ByteBuf::new());
        match (mark.number % 7, &self.habits.child) {
            (0, _) => _ = ctx.run_later(WORK, move |device, _| device.tally.note(mark)),
            (1, _) => _ = ctx.notify_later(reading, WORK),
            (2, _) => ctx.notify(Later(mark)),
            (3, _) => {
                let me = ctx.address();
                thread::spawn(move || {
                    thread::sleep(WORK);
                    me.do_send(reading);
                });
            }
            (4, _) => {
                let tally = self.tally.clone();
                actix::spawn(async move {
                    sleep(WORK).await;
                    tally.note(mark);
                });
            }
            (5, Some(child)) => child.do_send(Later(mark)),
            _ => _ = ctx.spawn(self.note_later(mark)),
        }
    }
}

impl Handler<Later> for Device {
    type Result = ResponseActFuture<Self, ()>;

    fn handle(&mut self, Later(mark): Later, _: &mut Context<Self>) -> Self::Result {
        Box::pin(self.note_later(mark))
    }
}

struct Child(Arc<Tally>);

impl Actor for Child {
    type Context = Context<Self>;
}

impl Handler<Later> for Child {
    type Result = ();

    fn handle(&mut self, Later(mark): Later, ctx: &mut Context<Self>) {
        ctx.wait(sleep(WORK / 10).into_actor(self).map(move |(), child, _| child.0.note(mark)));
    }
}
