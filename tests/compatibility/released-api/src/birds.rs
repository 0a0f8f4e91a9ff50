//! Species and messages as users write them, and `bird!` in all its forms.

use std::rc::Rc;
use std::time::Duration;

use actix::prelude::*;
use flock_actix::{
    Bird, BirdName, BirdRef, CheckpointError, Checkpoints, Chirp, Fence, FenceHandle, Flock,
    HatchWhy, Hatching, Hears, Migrate, NestName, SnapshotError, Standby, Wire, bird,
};
use serde::{Deserialize, Serialize};

use crate::{gives, is};

#[derive(Clone, Debug, PartialEq, Message, Serialize, Deserialize)]
#[rtype(result = "u64")]
pub(crate) struct Add(pub(crate) u64);

#[derive(Clone, Debug, PartialEq, Message, Serialize, Deserialize)]
#[rtype(result = "Result<u64, String>")]
pub(crate) struct Take(pub(crate) u64);

/// A generic message that is neither `Clone` nor `Debug`. `bird!` doesn't require these traits,
/// because messages are moved.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "BirdRef<Counter>")]
pub(crate) struct Friend<T>(pub(crate) T);

/// A typical bird: it is neither `Send` nor `Clone` nor `Debug`.
pub(crate) struct Counter {
    total: Rc<u64>,
    fence: FenceHandle,
    checkpoints: Checkpoints,
    flock: Flock,
}

impl Actor for Counter {
    type Context = Context<Self>;
}

impl Handler<Add> for Counter {
    type Result = u64;

    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        self.total = Rc::new(*self.total + n);
        *self.total
    }
}

impl Handler<Take> for Counter {
    type Result = ResponseActFuture<Self, Result<u64, String>>;

    fn handle(&mut self, Take(n): Take, _: &mut Context<Self>) -> Self::Result {
        let held = self.checkpoints.checkpoint().into_actor(self);
        Box::pin(held.map(move |held: Result<NestName, CheckpointError>, bird, _| {
            // `NoOtherNest` is acceptable, because the test runs only one nest.
            assert!(matches!(held, Ok(_) | Err(CheckpointError::NoOtherNest)), "{held:?}");
            let rest = bird.total.checked_sub(n).ok_or("too few")?;
            bird.total = Rc::new(rest);
            Ok(rest)
        }))
    }
}

impl Handler<Friend<String>> for Counter {
    type Result = MessageResult<Friend<String>>;

    fn handle(&mut self, Friend(name): Friend<String>, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.flock.bird(&name).expect("a name"))
    }
}

impl Bird for Counter {
    type Args = u64;

    async fn hatch(start: u64, bird: &Hatching) -> anyhow::Result<Self> {
        let (fence, checkpoints, flock) = (bird.fence(), bird.checkpoints(), bird.flock());
        Ok(Self { total: Rc::new(start), fence, checkpoints, flock })
    }
}

impl Migrate for Counter {
    type Snapshot = u64;
    const STANDBY: Standby = Standby::every(Duration::from_secs(1));

    fn snapshot(&mut self) -> u64 {
        *self.total
    }

    fn restore(
        _start: u64,
        snapshot: Result<u64, SnapshotError>,
        bird: &Hatching,
    ) -> anyhow::Result<Self> {
        let (fence, checkpoints, flock) = (bird.fence(), bird.checkpoints(), bird.flock());
        Ok(Self { total: Rc::new(snapshot?), fence, checkpoints, flock })
    }

    fn merge(&mut self, other: u64) {
        self.total = Rc::new(*self.total + other);
    }
}

bird!(Counter as "counter", migrates { Add, Take as "take.v2", Friend<String> as "friend", });

/// Declares species that hatch without arguments and handle `Add`.
macro_rules! species {
    ($($name:ident)*) => {
        $(
            #[derive(Debug, Default)]
            pub(crate) struct $name(u64);

            impl Actor for $name {
                type Context = Context<Self>;
            }

            impl Bird for $name {
                type Args = ();

                async fn hatch(_: (), _: &Hatching) -> anyhow::Result<Self> {
                    Ok(Self::default())
                }
            }

            // Leave out all methods that have a default implementation, as users may do.
            impl Migrate for $name {
                type Snapshot = u64;

                fn snapshot(&mut self) -> u64 {
                    self.0
                }

                fn restore(_: (), state: Result<u64, SnapshotError>, _: &Hatching) -> anyhow::Result<Self> {
                    Ok(Self(state?))
                }
            }

            impl Handler<Add> for $name {
                type Result = u64;

                fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
                    n
                }
            }
        )*
    };
}
species! { Plain Named Deaf NamedDeaf Fenced Migrating Both OtherWay Unnamed }

/// Puts a species in a submodule, to check that `bird!` accepts a path such as
/// `elsewhere::Generic<u8>`.
pub(crate) mod elsewhere {
    use super::{Actor, Add, Bird, Context, Handler, Hatching};

    pub(crate) struct Generic<T>(pub(crate) T);

    impl Actor for Generic<u8> {
        type Context = Context<Self>;
    }

    impl Bird for Generic<u8> {
        type Args = u8;

        async fn hatch(args: u8, _: &Hatching) -> anyhow::Result<Self> {
            Ok(Self(args))
        }
    }

    impl Handler<Add> for Generic<u8> {
        type Result = u64;

        fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
            n + u64::from(self.0)
        }
    }
}

bird!(Plain { Add });
bird!(Named as "named" { crate::birds::Add });
bird!(Deaf {});
bird! { NamedDeaf as "named-deaf" {} }
bird!(Fenced as "fenced", fenced { Add });
bird!(Migrating, migrates { Add });
bird!(Both as "both", migrates, fenced { Add });
bird!(OtherWay, fenced, migrates { Add as "add" });
flock_actix::bird![Unnamed { Add }];
bird!(elsewhere::Generic<u8> { Add });

fn wire_name<B: Hears<M>, M: Wire>() -> &'static str {
    // A species' id is derived from its name. Both are sent to other nests, so they must stay the
    // same across releases.
    let _: u64 = B::ID.0;
    B::NAME
}

fn species<B: Bird>() -> &'static str {
    B::SPECIES
}

#[test]
fn wire_names_are_those_that_bird_was_told_or_the_last_segments_of_paths() {
    assert_eq!(species::<Counter>(), "counter");
    assert_eq!(species::<Plain>(), "Plain");
    assert_eq!(species::<OtherWay>(), "OtherWay");
    assert_eq!(species::<elsewhere::Generic<u8>>(), "Generic<u8>");
    assert_eq!(wire_name::<Counter, Add>(), "Add");
    assert_eq!(wire_name::<Counter, Take>(), "take.v2");
    assert_eq!(wire_name::<Named, Add>(), "Add");
    assert_eq!(wire_name::<Deaf, Chirp>(), "flock.chirp");
}

/// Checks the methods that a bird can use while it hatches.
fn hatching(bird: &Hatching) {
    let _: fn(&Hatching) -> &BirdName = Hatching::name;
    let _: fn(&Hatching) -> &NestName = Hatching::nest;
    let _: fn(&Hatching) -> HatchWhy = Hatching::why;
    let _: fn(&Hatching) -> u32 = Hatching::attempt;
    let _: fn(&Hatching) -> Flock = Hatching::flock;
    let _: fn(&Hatching) -> FenceHandle = Hatching::fence;
    let _: fn(&Hatching) -> Checkpoints = Hatching::checkpoints;
    let _: fn(&FenceHandle) -> Fence = FenceHandle::now;
    const fn at_compile_time(bird: &Hatching) -> (HatchWhy, u32) {
        (bird.why(), bird.attempt())
    }
    let _ = at_compile_time(bird);

    let held = {
        let checkpoints = bird.checkpoints();
        // The future must not borrow from `checkpoints`.
        checkpoints.checkpoint()
    };
    fn lasts<T: 'static>(_: &T) {}
    lasts(&held);
    gives::<Result<NestName, CheckpointError>>(held);
}

/// Calls the traits' methods with fully qualified names.
fn called_by_name(bird: &mut Migrating, hatching: &Hatching, error: SnapshotError) {
    drop(<Migrating as Bird>::hatch((), hatching));
    let _: fn(&mut Migrating) -> u64 = <Migrating as Migrate>::snapshot;
    let _: fn(&mut Migrating, u64) = <Migrating as Migrate>::merge;
    let _: fn(&SnapshotError) -> &[u8] = SnapshotError::bytes;
    let restored: anyhow::Result<_> = <Migrating as Migrate>::restore((), Err(error), hatching);
    drop(restored.map(is::<Migrating>));
    bird.merge(7);
    const { assert!(matches!(<Migrating as Migrate>::STANDBY, Standby::OFF)) }
}

/// Generic code for all species can use `Args` and `Snapshot`.
async fn hatched<B: Migrate>(args: B::Args, hatching: &Hatching) -> anyhow::Result<B::Snapshot> {
    Ok(B::hatch(args, hatching).await?.snapshot())
}

fn standbys() {
    const ALL: [Standby; 3] =
        [Standby::OFF, Standby::WHEN_ASKED, Standby::every(Duration::from_millis(100))];
    let _ = ALL;
}

/// Every species handles the built-in message `Chirp`, even if `bird!` lists no messages.
fn chirp(bird: &BirdRef<Deaf>) {
    let Chirp = Chirp;
    gives::<Result<(), flock_actix::CallError>>(bird.send(Chirp));
}
