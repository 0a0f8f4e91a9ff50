//! Which peers are admitted, and which of two links to one peer stays open.

use std::time::Duration;

use bytes::BytesMut;
use flock_proto::{DialFailure, Event, Hlc, Holder, Input, NameRefusal, NestId, Time};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::base::runtime::clock::Clock;
use crate::base::runtime::lock;
use crate::cluster::transport::LinkConfig;
use crate::cluster::transport::hello::{HandshakeFrame, Reason};
use crate::cluster::transport::tests::fixture::{
    FOREIGN, answered, control, nest, nest_of, nest_with, stranger, until,
};

/// Sends these bytes to the nest at `address`, and returns its answer.
async fn exchange(address: &str, bytes: &[u8]) -> Option<HandshakeFrame> {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let mut answer = BytesMut::new();
    while stream.read_buf(&mut answer).await.is_ok_and(|n| n > 0) {
        let len = answer.first_chunk().map_or(usize::MAX, |b| u32::from_le_bytes(*b) as usize);
        if answer.len() >= len.saturating_add(4) {
            return HandshakeFrame::decode(&answer[4..]).ok();
        }
    }
    None
}

async fn refusal(address: &str, frame: &HandshakeFrame) -> Option<Reason> {
    match exchange(address, &frame.encode()).await {
        Some(HandshakeFrame::Refusal(refuse)) => Some(refuse.code),
        _ => None,
    }
}

#[tokio::test]
async fn two_nests_of_one_flock_open_a_link_and_frames_pass_both_ways() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    a.is_linked_to(&b).await;
    a.links.send(b.id, &control("to b"));
    b.links.send(a.id, &control("to a"));
    until(|| b.frames() == [control("to b")] && a.frames() == [control("to a")]).await;
}

#[tokio::test]
async fn a_nest_of_another_flock_is_refused() {
    let (a, b) = (nest("a", 1).await, nest_of("sparrows", "b", 2).await);
    b.links.dial(a.address.clone());
    until(|| b.failed().is_some()).await;
    let failed = b.failed().unwrap_or_default();
    assert!(
        failed.contains("this nest belongs to flock canaries")
            && failed.contains("same flock name"),
        "{failed}"
    );
    assert!(a.events().iter().any(|e| matches!(e, Event::Refused { .. })));
    assert_eq!(a.opened() + b.opened(), 0);
}

#[tokio::test]
async fn a_nest_whose_clock_is_far_off_is_refused_and_an_event_says_so() {
    let a = nest("a", 1).await;
    for hour in [3_600_000_000, -3_600_000_000_i64] {
        let mut hello = stranger("b", 2);
        let wrong = Clock::new().now().as_micros().saturating_add_signed(hour);
        hello.clock = Hlc::at(Time::from_micros(wrong));
        assert_eq!(refusal(&a.address, &HandshakeFrame::Hello(hello)).await, Some(Reason::CLOCK));
        let told = |e: &Event| match e {
            Event::ClockSkew { ahead_ms, .. } => (*ahead_ms - hour / 1000).abs() < 5000,
            _ => false,
        };
        until(|| a.events().iter().any(told)).await;
    }
}

#[tokio::test]
async fn a_hello_that_waited_while_its_dialler_gave_up_reports_no_wrong_clock() {
    let a = nest("a", 1).await;
    let mut hello = stranger("b", 2);
    hello.clock = Hlc::at(Clock::new().now().shifted(-14_000_000));
    let mut stream = TcpStream::connect(&a.address).await.unwrap();
    stream.write_all(&HandshakeFrame::Hello(hello).encode()).await.unwrap();
    stream.shutdown().await.unwrap();
    assert_eq!(stream.read(&mut [0; 9]).await.unwrap_or(0), 0, "the nest doesn't answer");
    assert_eq!(a.events(), []);
}

#[tokio::test]
async fn a_corrected_system_clock_allows_links_in_both_directions() {
    let hour = 3_600_000_000;
    for wrong_one_dials in [true, false] {
        let (a, b) = (nest("a", 1).await, nest("b", 2).await);
        a.links.set_clock(-hour, Some(0));
        let (from, to) = if wrong_one_dials { (&a, &b) } else { (&b, &a) };
        from.is_linked_to(to).await;
    }
}

#[tokio::test]
async fn a_nest_that_is_refused_for_its_clock_reports_that_once() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    a.links.set_clock(-14_000_000, None);
    for dials in 1..=3 {
        a.links.dial(b.address.clone());
        until(|| a.inputs(|i| matches!(i, Input::DialFailed { .. })) == dials).await;
    }
    let [Event::Refused { why, .. }] = &a.events()[..] else { panic!("{:?}", a.events()) };
    assert!(why.contains("behind that of b, and clocks may differ by 10s"), "{why}");
}

#[tokio::test]
async fn a_nest_whose_name_is_taken_learns_what_the_holder_does() {
    let (a, silence) = (nest("a", 1).await, Some(Duration::from_millis(7)));
    for (by, may_go) in [(Holder::Joining, true), (Holder::Running, false)] {
        *lock(&a.recorded.refusal) = Some(NameRefusal::Taken { by, silent_for: silence });
        let b = nest("b", 2).await;
        b.links.dial(a.address.clone());
        until(|| b.is_taken()).await;
        let Some(Input::NameTaken { soon_free, silent_for }) = lock(&b.recorded.inputs).pop()
        else {
            panic!("the refusal isn't the last input");
        };
        assert_eq!((soon_free, silent_for), (may_go, silence));
        assert_eq!(a.events(), Vec::from_iter((!may_go).then(|| Event::NameTaken(b.name.clone()))));
        assert_eq!(a.opened() + b.opened(), 0);
    }
}

#[tokio::test]
async fn a_link_opens_if_the_core_is_too_busy_to_judge_the_name() {
    let a = nest("a", 1).await;
    *lock(&a.recorded.unanswered) = Some(Vec::new());
    let answer = exchange(&a.address, &HandshakeFrame::Hello(stranger("b", 2)).encode()).await;
    assert!(matches!(answer, Some(HandshakeFrame::Welcome(_))));
}

#[tokio::test]
async fn the_link_of_a_namesake_closes_no_other_link() {
    let (a, b, twin) = (nest("a", 1).await, nest("b", 2).await, nest("b", 3).await);
    a.is_linked_to(&b).await;
    a.links.dial(twin.address.clone());
    until(|| a.opened() == 2).await;
    a.links.disconnect(twin.id);
    a.links.send(b.id, &control("still linked"));
    until(|| b.frames() == [control("still linked")]).await;
    assert_eq!(a.closed(), 0);
}

#[tokio::test]
async fn an_outdated_incarnation_learns_the_latest_one() {
    let (a, b) = (nest("a", 1).await, nest("b", 4).await);
    *lock(&a.recorded.refusal) = Some(NameRefusal::Outdated { above: NestId(5) });
    b.links.dial(a.address.clone());
    until(|| b.inputs(|i| matches!(i, Input::Outdated { above: NestId(5) })) == 1).await;
    *lock(&a.recorded.refusal) = None;
    b.links.rename(NestId(6));
    b.is_linked_to(&a).await;
}

#[tokio::test]
async fn a_nest_that_takes_a_new_id_still_sends_its_last_frames() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    a.is_linked_to(&b).await;
    let frames = [control("first"), control("last")];
    frames.iter().for_each(|frame| a.links.send(b.id, frame));
    a.links.rename(NestId(3));
    until(|| b.closed() == 1).await;
    assert_eq!(b.frames(), frames);
    assert_eq!(a.closed(), 0);
}

#[tokio::test]
async fn a_nest_notices_that_it_dialled_itself() {
    let a = nest("a", 1).await;
    a.links.dial(a.address.clone());
    until(|| a.failed().is_some()).await;
    assert_eq!(a.failed().as_deref(), Some("the address leads to this nest itself"));
    assert_eq!(a.opened(), 0);
}

#[tokio::test]
async fn simultaneous_dials_end_in_one_link() {
    for round in 0..20 {
        let (a, b) = (nest("a", 1).await, nest("b", 2).await);
        a.links.dial(b.address.clone());
        if round % 2 == 0 {
            tokio::task::yield_now().await;
        }
        b.links.dial(a.address.clone());
        until(|| a.opened() > 0 && b.opened() > 0).await;
        let mut n = 0;
        // The frames of both sides must arrive, no matter which of the two links stays open.
        until(|| {
            n += 1;
            a.links.send(b.id, &control(&n.to_string()));
            b.links.send(a.id, &control(&n.to_string()));
            a.frames().len() > 20 && b.frames().len() > 20
        })
        .await;
        assert_eq!(a.closed() + b.closed(), 0, "round {round}");
    }
}

#[tokio::test]
async fn a_dial_whose_link_gives_way_to_the_one_of_its_peer_is_reported() {
    let config = || LinkConfig { handshake: Duration::from_secs(60), ..LinkConfig::default() };
    let a = nest_with("canaries", "a", 1, config()).await;
    let b = nest_with("canaries", "b", 2, config()).await;
    a.is_linked_to(&b).await;
    until(|| lock(&a.links.open).dialling.is_empty()).await;
    b.links.dial(a.address.clone());
    let is_reached = |input: &Input| matches!(input, Input::Reached { address, nest } if *address == a.address && *nest == a.name);
    until(|| b.inputs(is_reached) == 1).await;
    assert_eq!((a.opened(), b.opened()), (1, 1));
}

#[tokio::test]
async fn a_replaced_link_still_sends_its_frames() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    a.is_linked_to(&b).await;
    let large = control(&"x".repeat(4 << 20));
    a.links.send(b.id, &large);
    a.links.send(b.id, &control("last"));
    a.links.dial(b.address.clone());
    until(|| a.opened() == 2 && b.opened() == 2).await;
    a.links.send(b.id, &control("on the new link"));
    until(|| b.frames().len() == 3).await;
    assert!(b.frames().contains(&large) && b.frames().contains(&control("last")));
    assert_eq!(a.closed() + b.closed(), 0);
}

#[tokio::test]
async fn only_a_link_that_breaks_is_reported_as_closed() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    a.is_linked_to(&b).await;
    a.links.disconnect(b.id);
    until(|| b.closed() == 1).await;
    assert_eq!(a.closed(), 0);
}

#[tokio::test]
async fn a_dial_reports_a_closed_port_and_an_invalid_address_differently() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    let address = b.address.clone();
    drop(b);
    until(|| std::net::TcpStream::connect(&address).is_err()).await;
    a.links.dial(address);
    until(|| a.inputs(|i| matches!(i, Input::DialFailed { how: DialFailure::Closed, .. })) == 1)
        .await;
    a.links.dial("not an address".into());
    until(|| {
        a.inputs(|i| matches!(i, Input::DialFailed { how: DialFailure::Unresolved, .. })) == 1
    })
    .await;
}

#[tokio::test]
async fn a_partition_silences_both_directions_until_it_heals() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    a.is_linked_to(&b).await;
    a.links.partition.cut([b.name.to_string(), b.address.clone()]);
    a.links.send(b.id, &control("from a"));
    b.links.send(a.id, &control("from b"));
    a.links.dial(b.address.clone());
    until(|| a.failed().is_some()).await;
    assert_eq!((a.frames().len(), b.frames().len()), (0, 0));
    assert_eq!(a.closed() + b.closed(), 0);
    a.links.partition.heal();
    until(|| a.frames() == [control("from b")] && b.frames() == [control("from a")]).await;
}

#[tokio::test]
async fn the_error_for_a_seed_that_is_no_nest_says_so() {
    for (answer, why) in FOREIGN {
        let error = answered(nest("a", 1).await, answer).await;
        assert!(error.contains(why), "{error}");
    }
    // An HTTPS server sends a TLS alert.
    let error = answered(nest("a", 1).await, &[0x15, 3, 1, 0, 2, 2, 10]).await;
    assert!(error.contains("doesn't speak Flock's protocol"), "{error}");
}
