//! The birds of the fleet, which start on demand and keep no state in a move.

use std::sync::Arc;

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::groups::BirdGroups;
use flock_actix::{Bird, BirdRef, Hatching, bird};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::fleet::BUSY_DEVICES;
use crate::fleet::habits::{Defer, Habits};
use crate::fleet::tally::{Mark, Tally};

pub(super) const GROUP: &str = "busy";

/// Goes into the tally.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Reading(pub(super) Mark, pub(super) ByteBuf);

/// Goes into the tally with the number of the member that gets it.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Notice(pub(super) Reading);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Pass(pub(super) Reading, pub(super) BirdRef<Device>);

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Echo(
    pub(super) Reading,
    #[serde(with = "flock_actix::recipient")] pub(super) Recipient<Reading>,
);

pub(super) struct Device {
    id: u32,
    pub(super) tally: Arc<Tally>,
    groups: BirdGroups,
    pub(super) habits: Habits,
}

bird!(Device as "device" { Reading, Notice, Pass, Echo, Defer });

impl ById for Device {
    const PREFIX: &str = "device-";
}

impl Bird for Device {
    type Args = u32;

    async fn hatch(id: u32, bird: &Hatching) -> anyhow::Result<Self> {
        let tally = bird.data::<Arc<Tally>>()?.clone();
        Ok(Self { id, tally, groups: bird.groups(), habits: Habits::default() })
    }
}

impl Actor for Device {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        if self.id < BUSY_DEVICES {
            self.groups.join::<Notice>(GROUP, ctx).expect("the group has room");
        }
        self.set_habits_up(self.id, ctx);
    }
}

impl Handler<Reading> for Device {
    type Result = ();

    fn handle(&mut self, Reading(mark, _): Reading, _: &mut Context<Self>) {
        self.tally.note(mark);
    }
}

impl Handler<Notice> for Device {
    type Result = ();

    fn handle(&mut self, Notice(Reading(mark, _)): Notice, _: &mut Context<Self>) {
        self.tally.note(Mark { device: self.id, ..mark });
    }
}

impl Handler<Pass> for Device {
    type Result = ();

    fn handle(&mut self, Pass(reading, to): Pass, _: &mut Context<Self>) {
        to.do_send(reading);
    }
}

impl Handler<Echo> for Device {
    type Result = ();

    fn handle(&mut self, Echo(reading, to): Echo, _: &mut Context<Self>) {
        to.do_send(reading);
    }
}
