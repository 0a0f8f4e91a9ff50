//! Birds that come near their limits, or outgrow them.

use flock_actix::watching::Event;

use crate::bench::*;
use crate::birds::Step::*;
use crate::clerk::{Op, tell};

#[simulated::test]
async fn a_timer_that_outgrows_the_state_never_grounds_the_bird() {
    let bench = Bench::with(1, |nest| nest.snapshot_bytes(1000).restarts(0, PATIENCE)).await;
    let (list, mut events) = (bench.list(0, 1), bench.nest(0).events());
    for number in 1..=2 {
        run(&list, [Push(number), Later(vec![Grow(200)])]).await.unwrap();
        until(&mut events, |event| matches!(event, Event::Crashed { .. })).await;
    }
    assert_eq!(read(&list).await, [1, 2]);
}

#[simulated::test]
async fn each_limit_is_announced_once_before_it_is_reached() {
    let bench = Bench::with(1, |nest| nest.snapshot_bytes(1000)).await;
    let (list, clerk, mut events) = (bench.list(0, 1), bench.clerk(0, 1), bench.nest(0).events());
    for count in [80, 10, 10] {
        run(&list, [Grow(count)]).await.unwrap();
    }
    for name in 0..60 {
        run(&list, [Remind(name, HOUR)]).await.unwrap();
    }
    tell(&clerk, [Op::Fill(0..2, 897)]).await;
    tell(&clerk, (0..900).map(|_| Op::Send(2, Vec::new()))).await;
    for words in [
        "813 of 1000 bytes of state",
        "52 of 64 reminders",
        "900 of 1000 bytes in a value of its map",
        "820 of 1024 messages for one receiver",
    ] {
        until(&mut events, |event| {
            let is_warning = event.to_string().contains("near a limit");
            assert_eq!(is_warning, event.to_string().contains(words), "{event}");
            is_warning
        })
        .await;
    }
}
