//! Configuring and starting a nest.

use std::borrow::Cow;
use std::time::Duration;

use flock_actix::{Builder, Events, Flock, Policy, Rebalancing, StartError};

use crate::birds::{Counter, Plain};
use crate::{gives, is};

const SECOND: Duration = Duration::from_secs(1);

fn describe(nest: Builder) {
    let _: fn(&str) -> Builder = Flock::builder;
    let nest = is::<Builder>(nest.species::<Counter>()).species::<Plain>();
    let _: fn(&Builder) -> Events = Builder::events;
    let _: Events = nest.events();
    gives::<Result<Flock, StartError>>(nest.join());
    gives::<Result<Flock, StartError>>(Flock::builder("canaries").local());
}

/// Text arguments are accepted as any string type.
fn texts(nest: Builder) -> Builder {
    let (given, borrowed) = (String::from("127.0.0.1:0"), "127.0.0.1:0");
    let nest = nest.name("nest-1").name(&given).name(given.clone()).name(Cow::from(borrowed));
    let nest = nest.bind("127.0.0.1:0").bind(&given).bind(given.clone()).bind(Cow::from(borrowed));
    let nest = nest.advertise("nest-1:7101").advertise(&given).advertise(given.clone());
    let nest = nest.name(Box::<str>::from(borrowed)).bind('1').advertise(Cow::from(borrowed));
    let nest =
        nest.seeds(["127.0.0.1:7101"]).seeds(&vec![given.clone()]).seeds(vec![given.clone()]);
    let nest = nest.seeds(Some(given)).seeds(borrowed.split(',')).seeds(None::<&str>);
    nest.seeds::<&str>([]).seeds((1..3).map(|n| format!("nest-{n}:7101")))
}

const fn numbers(nest: Builder) -> Builder {
    nest.weight(1)
        .rebalancing(Rebalancing::Active)
        .cool_down(Duration::ZERO)
        .moves_at_once(256)
        .moves_per_second(1000)
        .workers(2)
        .form_after(SECOND)
        .restarts(5, SECOND)
        .snapshot_bytes(1 << 20)
        .standby_bytes(1 << 20)
        .leave_timeout(SECOND)
        .drain_timeout(SECOND)
        .policy(Policy::Available)
        .expect(3)
        .stable_after(SECOND)
        .clock_skew(SECOND)
        .insecure()
}

/// The builder's methods as function pointers with exact signatures.
fn settings() {
    let _: [fn(Builder) -> Builder; 3] = [texts, numbers, Builder::insecure];
    let _: [fn(Builder, u32) -> Builder; 3] =
        [Builder::weight, Builder::moves_per_second, Builder::expect];
    let _: [fn(Builder, usize) -> Builder; 4] =
        [Builder::moves_at_once, Builder::workers, Builder::snapshot_bytes, Builder::standby_bytes];
    let _: [fn(Builder, Duration) -> Builder; 6] = [
        Builder::cool_down,
        Builder::form_after,
        Builder::leave_timeout,
        Builder::drain_timeout,
        Builder::stable_after,
        Builder::clock_skew,
    ];
}
