//! Meters count readings in their state. Their new build has one more field and one more message.

use std::cell::RefCell;
use std::rc::Rc;

use actix::prelude::*;
use flock_actix::birds::ById;
use flock_actix::calls::CallError;
use flock_actix::in_memory::Migrate;
use flock_actix::{Bird, Builder, Flock, Hatching, Stored, bird};
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt as _, stream};
use harness::PATIENCE;
use serde::{Deserialize, Serialize};

/// How many readings a nest sends at each turn of its flow. Three nests send a thousand a second.
const READINGS_PER_TURN: usize = 7;

/// A build of the program.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Build {
    /// The first build.
    #[default]
    Old,
    /// Its meters also note their battery.
    New {
        /// Whether the nest sends the new message. Every eighth reading is then a `Recharge`.
        recharges: bool,
    },
}

/// What a nest has sent to the meters, and heard from them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Totals {
    /// How many readings it has sent.
    pub sent: u64,
    /// The sum of the meters' counts, when it has last asked for them.
    pub counted: u64,
    /// The errors of its calls.
    pub errors: Vec<String>,
}

/// A reading. The answer is the meter's count.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Count;

/// A reading that only the new build knows.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
struct Recharge;

#[derive(Clone, Default, Serialize, Deserialize)]
struct OldState {
    readings: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct NewState {
    readings: u64,
    #[serde(default)]
    battery: Option<u8>,
}

impl OldState {
    const fn count(&mut self) -> u64 {
        self.readings += 1;
        self.readings
    }
}

impl NewState {
    const fn count(&mut self) -> u64 {
        self.battery = Some(100 - (self.readings % 100) as u8);
        self.readings += 1;
        self.readings
    }
}

#[derive(Clone, Default, Serialize, Deserialize, Migrate)]
struct OldMeter(OldState);

#[derive(Clone, Default, Serialize, Deserialize, Migrate)]
struct NewMeter(NewState);

struct OldDurableMeter(Stored<OldState>);

struct NewDurableMeter(Stored<NewState>);

macro_rules! meter {
    ($meter:ident, $kind:ident, |$bird:tt| $hatch:expr, |$this:ident| $state:expr, $($message:ident),+) => {
        bird!($meter as "meter", $kind { $($message),+ });

        impl ById for $meter {
            const PREFIX: &str = "meter-";
        }

        impl Actor for $meter {
            type Context = Context<Self>;
        }

        impl Bird for $meter {
            type Args = u32;

            async fn hatch(_: u32, $bird: &Hatching) -> anyhow::Result<Self> {
                Ok($hatch)
            }
        }

        $(impl Handler<$message> for $meter {
            type Result = u64;

            fn handle(&mut self, _: $message, _: &mut Context<Self>) -> u64 {
                let $this = self;
                $state.count()
            }
        })+
    };
}

meter!(OldMeter, migrates, |_| Self::default(), |meter| meter.0, Count);
meter!(NewMeter, migrates, |_| Self::default(), |meter| meter.0, Count, Recharge);
meter!(OldDurableMeter, durable, |bird| Self(bird.state()?), |meter| meter.0.write(), Count);
meter!(
    NewDurableMeter,
    durable,
    |bird| Self(bird.state()?),
    |meter| meter.0.write(),
    Count,
    Recharge
);

type Call = fn(&Flock, u32) -> LocalBoxFuture<'static, Result<u64, CallError>>;

/// The meters of one build, and how to send to them.
#[derive(Clone, Copy)]
pub(super) struct Species {
    pub(super) add_to: fn(Builder) -> Builder,
    cast: fn(&Flock, u32),
    call: Call,
    recharge: Option<Call>,
}

macro_rules! call {
    ($meter:ident, $message:ident) => {
        (|flock, id| {
            let meter = flock.by_id::<$meter>(id).expect("a valid name");
            Box::pin(meter.send($message).deadline(PATIENCE).into_future())
        }) as Call
    };
}

macro_rules! species {
    ($meter:ident, $recharge:expr) => {
        Species {
            add_to: Builder::species::<$meter>,
            cast: |flock, id| flock.by_id::<$meter>(id).expect("a valid name").do_send(Count),
            call: call!($meter, Count),
            recharge: $recharge,
        }
    };
}

impl Species {
    pub(super) fn of(build: Build, is_durable: bool) -> Self {
        match (build, is_durable) {
            (Build::Old, false) => species!(OldMeter, None),
            (Build::Old, true) => species!(OldDurableMeter, None),
            (Build::New { recharges }, false) => {
                species!(NewMeter, recharges.then_some(call!(NewMeter, Recharge)))
            }
            (Build::New { recharges }, true) => {
                species!(NewDurableMeter, recharges.then_some(call!(NewDurableMeter, Recharge)))
            }
        }
    }
}

/// Sends the readings of one nest.
pub(super) struct Feeder {
    flock: Flock,
    species: Species,
    meters: u32,
    next: u32,
    /// Each open call holds a clone.
    totals: Rc<RefCell<Totals>>,
}

impl Feeder {
    /// `number` is that of the nest's process, so that the nests begin with different meters.
    pub(super) fn new(flock: Flock, species: Species, meters: u32, number: u32) -> Self {
        Self { flock, species, meters, next: number * 7919 % meters, totals: Rc::default() }
    }

    /// Sends one turn of the flow.
    pub(super) fn feed(&mut self) {
        for _ in 0..READINGS_PER_TURN {
            let id = self.next_meter();
            (self.species.cast)(&self.flock, id);
        }
        if let Some(recharge) = self.species.recharge {
            let id = self.next_meter();
            let answer = recharge(&self.flock, id);
            let totals = self.totals.clone();
            actix::spawn(async move {
                if let Err(error) = answer.await {
                    totals.borrow_mut().errors.push(error.to_string());
                }
            });
        }
    }

    fn next_meter(&mut self) -> u32 {
        self.totals.borrow_mut().sent += 1;
        self.next = (self.next + 1) % self.meters;
        self.next
    }

    /// Sends each meter one reading, and notes the sum of their counts.
    pub(super) async fn count_readings(&self) {
        let calls = stream::iter(0..self.meters).map(|id| (self.species.call)(&self.flock, id));
        let answers: Vec<_> = calls.buffer_unordered(512).collect().await;
        let mut totals = self.totals.borrow_mut();
        totals.sent += u64::from(self.meters);
        totals.counted = answers.iter().flatten().sum();
        totals.errors.extend(answers.into_iter().filter_map(Result::err).map(|it| it.to_string()));
    }

    pub(super) fn has_open_calls(&self) -> bool {
        Rc::strong_count(&self.totals) > 1
    }

    pub(super) fn totals(&self) -> Totals {
        self.totals.borrow().clone()
    }
}
