//! Bad input causes a clear error or event. Nothing is lost and nothing hangs.

use std::cell::Cell;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::Duration;

use crate::common::*;
use actix::prelude::*;
use flock_actix::calls::CallError;
use flock_actix::nests::StartError;
use flock_actix::requests::RequestError;
use flock_actix::testing::TestFlock;
use flock_actix::watching::Event;
use flock_actix::{Bird, Flock, Hatching, bird};

/// Checks that a nest still starts, calls and stops birds.
async fn is_well(nest: &Flock) {
    thread_local!(static NEXT: Cell<usize> = const { Cell::new(0) });
    let name = format!("check-{}", NEXT.replace(NEXT.get() + 1));
    in_time(async {
        nest.start::<Counter>(&name, 1).await.expect("it starts");
        assert_eq!(counter(nest, &name).send(Add(1)).await, Ok(2));
        nest.stop(&name).await.expect("it stops");
    })
    .await;
}

#[tokio::test]
async fn a_port_in_use_is_a_start_up_error_that_names_it() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("an address").to_string();
    let error = in_time(lone("busy").bind(&address).join()).await.expect_err("it is taken");
    assert!(matches!(error, StartError::Bind { .. }), "{error}");
    assert!(error.to_string().contains(&address), "{error}");
}

#[tokio::test]
async fn an_address_to_listen_on_that_makes_no_sense_is_a_start_up_error() {
    for nonsense in ["", "nonsense", "127.0.0.1", "127.0.0.1:port"] {
        let error = in_time(lone("odd").bind(nonsense).join()).await.expect_err("no address");
        assert!(matches!(error, StartError::Bind { .. }), "{nonsense}: {error}");
    }
}

#[tokio::test]
async fn an_unresolvable_seed_is_reported_and_retried_and_other_seeds_work() {
    let no_address = |_: &str| Err(std::io::Error::other("no such host"));
    let nest = lone("lost").seeds(["no.such.host.invalid:7101"]).resolver(no_address);
    let nest = in_time(nest.join()).await;
    let nest = nest.expect("it forms a flock of its own");
    let mut events = nest.events();
    let why = until(&mut events, |event| match event {
        Event::Alone { why } => Some(why.clone()),
        _ => None,
    });
    let why = why.await;
    assert!(why.contains("no.such.host.invalid"), "{why}");
    is_well(&nest).await;
    let good = nest.address().expect("an address").to_string();
    let seeds = ["no.such.host.invalid:7101".into(), good];
    let second = Flock::builder("lost").species::<Counter>().seeds(seeds).form_after(PATIENCE);
    let second = in_time(second.resolver(no_address).join()).await.expect("the other seed serves");
    assert_eq!(second.nests().await.len(), 2);
}

#[simulated::test]
async fn a_nest_whose_seeds_are_all_down_reports_that_and_joins_when_one_is_up() {
    let seed = free_address().to_string();
    let early = in_time(lone("early").name("early").seeds([&seed]).join())
        .await
        .expect("it forms its own flock");
    let mut events = early.events();
    for _ in 0..2 {
        let why = until(&mut events, |event| match event {
            Event::Alone { why } => Some(why.clone()),
            _ => None,
        });
        assert!(why.await.contains(&seed), "each event names the seed");
    }
    early.start::<Counter>("robin", 7).await.expect("it starts");
    let late = in_time(lone("early").name("late").bind(&seed).join()).await.expect("up");
    until(&mut events, |event| match event {
        Event::NestUp(nest) if nest.as_str() == "late" => Some(()),
        _ => None,
    })
    .await;
    assert_eq!(counter(&late, "robin").send(Add(1)).deadline(PATIENCE).await, Ok(8));
}

#[simulated::test]
async fn args_that_do_not_decode_fail_the_start_with_the_reason() {
    let flock = TestFlock::with(2, |nest| nest.species::<Counter>().species::<Picky>()).await;
    for (i, name) in names("odd", 6).iter().enumerate() {
        // `OtherPicky` simulates another build of the same species. Its start argument is a string
        // instead of a number.
        let start = in_time(flock.nest(i % 2).start::<OtherPicky>(name, "one".into()));
        let Err(RequestError::HatchFailed(why)) = start.await else { panic!("it hatched") };
        assert!(why.contains("arguments") && why.contains("decodable"), "{why}");
        assert!(flock.nest(0).start::<Picky>(name, 1).await.is_ok(), "the name is free");
    }
}

#[simulated::test]
async fn a_second_live_nest_with_the_same_name_is_refused_and_reported() {
    let flock = counters(2).await;
    let mut events: Vec<_> = flock.nests().map(Flock::events).collect();
    for seed in [0, 1] {
        let seed = flock.nest(seed).address().expect("an address").to_string();
        let twin = Flock::builder("test").name("nest-1").seeds([seed]).form_after(PATIENCE);
        let error = in_time(twin.join()).await.expect_err("the name is taken");
        let StartError::NameTaken(name) = &error else { panic!("{error}") };
        assert_eq!(name.as_str(), "nest-1");
    }
    for events in &mut events {
        until(events, |event| match event {
            Event::NameTaken(nest) if nest.as_str() == "nest-1" => Some(()),
            _ => None,
        })
        .await;
    }
    flock.agree().await;
    for nest in flock.nests() {
        is_well(nest).await;
    }
}

#[tokio::test]
async fn garbage_on_the_port_is_reported_and_does_no_harm() {
    let nest = lone("garbage").join().await.expect("up");
    let mut events = nest.events();
    let address = nest.address().expect("an address");
    let mut long_prefix = vec![0xff; 4];
    long_prefix.extend([7; 4096]);
    let hello_of_nothing = [6u8, 0, 0, 0, 1, 1, 0xc1, 0xc1, 0xc1, 0xc1];
    let garbage: [&[u8]; 6] = [
        b"GET / HTTP/1.1\r\nHost: flock\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        &[0; 64],
        &long_prefix,
        &hello_of_nothing,
        &[0xff],
    ];
    for bytes in garbage {
        let mut stranger = TcpStream::connect(address).expect("it listens");
        stranger.write_all(bytes).expect("it is sent");
        stranger.shutdown(Shutdown::Write).expect("the connection can be shut down");
        until(&mut events, |event| matches!(event, Event::Refused { .. }).then_some(())).await;
        stranger.set_read_timeout(Some(PATIENCE)).expect("a time-out");
        let mut answer = Vec::new();
        // The nest may reset or close the connection. It must not leave the connection open.
        let _ = stranger.read_to_end(&mut answer);
        assert!(answer.len() < 1024, "the nest sends no more than a refusal");
    }
    is_well(&nest).await;
}

#[tokio::test]
async fn many_silent_connections_do_not_keep_nests_out() {
    let nest = lone("crowd").join().await.expect("up");
    let address = nest.address().expect("an address");
    let _silent: Vec<_> = (0..150).map(|_| TcpStream::connect(address)).collect();
    let second = Flock::builder("crowd").species::<Counter>().seeds([address.to_string()]);
    let second = in_time(second.form_after(PATIENCE).join()).await.expect("the nest joins");
    is_well(&second).await;
    assert_eq!(second.nests().await.len(), 2);
}

#[simulated::test]
async fn a_seed_of_another_flock_is_reported_on_both_nests_and_changes_neither() {
    let other = lone("other").name("other").join().await.expect("up");
    let mut told = other.events();
    let mine = in_time(lone("mine").name("mine").seeds([seed(&other)]).join())
        .await
        .expect("it forms its own flock");
    let mut events = mine.events();
    assert!(
        until(&mut events, why).await.contains("flock other"),
        "the reason names the other flock"
    );
    assert!(until(&mut told, why).await.contains("flock other"));
    for nest in [&other, &mine] {
        assert_eq!(nest.nests().await.len(), 1);
        is_well(nest).await;
    }
}

#[simulated::test]
async fn a_nest_whose_clock_is_far_off_is_refused_and_both_nests_report_it() {
    for ahead in [Duration::from_secs(3600), Duration::from_secs(40 * 365 * 86_400)] {
        let right = lone("clock").name("right").join().await.expect("up");
        let mut told = right.events();
        right.start::<Counter>("old", 1).await.expect("it starts");
        let wrong = lone("clock").name("wrong").clock_ahead(ahead).seeds([seed(&right)]);
        let mut heard = wrong.events();
        let wrong = in_time(wrong.join()).await.expect("it forms its own flock");
        let off = until(&mut told, |event| match event {
            Event::ClockSkew { nest, ahead_ms } if nest.as_str() == "wrong" => Some(*ahead_ms),
            _ => None,
        });
        let truly = i64::try_from(ahead.as_millis()).expect("it fits");
        assert!((off.await - truly).abs() < 30_000);
        assert!(until(&mut heard, why).await.contains("clock"));
        for nest in [&right, &wrong] {
            assert_eq!(nest.nests().await.len(), 1);
            is_well(nest).await;
        }
        assert_eq!(counter(&right, "old").send(Add(1)).await, Ok(2));
    }
}

#[simulated::test]
async fn a_nest_whose_clock_is_a_little_off_joins_and_loses_nothing() {
    let right = lone("clock").name("right").join().await.expect("up");
    right.start::<Counter>("old", 1).await.expect("it starts");
    let wrong =
        lone("clock").name("wrong").clock_ahead(Duration::from_secs(6)).seeds([seed(&right)]);
    let wrong = in_time(wrong.form_after(PATIENCE).join()).await.expect("the nest joins");
    for nest in [&right, &wrong] {
        assert!(counter(nest, "old").send(Add(1)).deadline(PATIENCE).await.is_ok());
        for name in names(&format!("by-{}", nest.name()), 12) {
            in_time(nest.start::<Counter>(&name, 5)).await.expect("it starts");
            // Check only that the calls succeed, not what they return: a counter loses its count if
            // it moves to the other nest.
            assert!(counter(&right, &name).send(Add(1)).deadline(PATIENCE).await.is_ok());
            assert!(counter(&wrong, &name).send(Add(1)).deadline(PATIENCE).await.is_ok());
            in_time(right.stop(&name)).await.expect("it stops");
            assert_eq!(counter(&wrong, &name).send(Add(1)).await, Err(CallError::NoSuchBird));
            in_time(right.start::<Counter>(&name, 5)).await.expect("it starts");
        }
    }
    in_time(wrong.leave()).await.expect("it leaves");
    assert!(counter(&right, "old").send(Add(1)).deadline(PATIENCE).await.is_ok());
    assert_eq!(right.count().await, 25);
}

/// A bird of a species that only some nests know.
struct Picky;

impl Actor for Picky {
    type Context = Context<Self>;
}

impl Bird for Picky {
    type Args = u64;
    async fn hatch(_: u64, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

bird!(Picky as "picky" {});

/// The same species as [`Picky`], as another build defines it.
struct OtherPicky;

impl Actor for OtherPicky {
    type Context = Context<Self>;
}

impl Bird for OtherPicky {
    type Args = String;
    async fn hatch(_: String, _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

bird!(OtherPicky as "picky" {});
