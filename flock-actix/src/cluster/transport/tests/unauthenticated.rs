//! Unauthenticated connections. Garbage sent over them must not keep nests from connecting, or
//! disturb open links.

use std::sync::atomic::Ordering;
use std::time::Duration;

use flock_proto::Event;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::cluster::transport::LinkConfig;
use crate::cluster::transport::frame::WIRE;
use crate::cluster::transport::tests::fixture::{TestNest, control, nest, nest_with, until};

async fn still_links(a: &TestNest) {
    nest("b", 2).await.reaches(a).await;
}

async fn send_until_closed(address: &str, bytes: &[u8]) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    // The nest may close the connection before all bytes are sent.
    let _ = stream.write_all(bytes).await;
    let _ = stream.read_to_end(&mut Vec::new()).await;
}

#[tokio::test]
async fn garbage_is_counted_and_reported_and_does_no_harm() {
    let a = nest("a", 1).await;
    send_until_closed(&a.address, b"GET / HTTP/1.1\r\n\r\n").await;
    send_until_closed(&a.address, &[2, 0, 0, 0, 1, 1]).await;
    send_until_closed(&a.address, &[3, 0, 0, 0, 9, 9, 9]).await;
    until(|| a.events().iter().filter(|e| matches!(e, Event::Refused { .. })).count() == 3).await;
    assert_eq!(a.links.counts.bad.load(Ordering::Relaxed), 3);
    still_links(&a).await;
}

#[tokio::test]
async fn a_hello_of_more_than_1_kib_is_refused_before_it_is_read() {
    let a = nest("a", 1).await;
    send_until_closed(&a.address, &1025u32.to_le_bytes()).await;
    until(|| a.links.counts.bad.load(Ordering::Relaxed) == 1).await;
    still_links(&a).await;
}

#[tokio::test]
async fn a_silent_connection_is_closed_in_time() {
    let a = nest("a", 1).await;
    send_until_closed(&a.address, &[]).await;
    until(|| a.links.counts.refused() == 1).await;
    still_links(&a).await;
}

#[tokio::test]
async fn many_silent_connections_do_not_keep_nests_out() {
    let time_limit = Duration::from_secs(30);
    let config = LinkConfig { handshake: time_limit, half_open: 8, ..LinkConfig::default() };
    let a = nest_with("canaries", "a", 1, config).await;
    let mut silent = Vec::new();
    for _ in 0..50 {
        silent.push(TcpStream::connect(&a.address).await.unwrap());
    }
    until(|| a.links.counts.too_many_handshakes.load(Ordering::Relaxed) >= 42).await;
    still_links(&a).await;
}

#[tokio::test]
async fn a_frame_that_is_too_long_closes_only_its_own_link() {
    let a = nest("a", 1).await;
    let b = nest("b", 2).await;
    b.is_linked_to(&a).await;
    let mut hello = a.links.hello(crate::cluster::transport::hello::LinkKind::Control, 1);
    hello.nest = flock_proto::NestName::new("c").unwrap();
    hello.id = flock_proto::NestId(3);
    let mut bytes =
        crate::cluster::transport::hello::HandshakeFrame::Hello(hello).encode().to_vec();
    bytes.extend(u32::MAX.to_le_bytes());
    send_until_closed(&a.address, &bytes).await;
    until(|| a.closed() == 1).await;
    assert!(a.events().iter().any(|e| matches!(e, Event::BadFrame { from: Some(_), .. })));
    b.links.send(a.id, &control("still here"));
    until(|| a.frames() == [control("still here")]).await;
}

#[tokio::test]
async fn frames_of_unknown_kinds_are_skipped_and_counted() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    b.is_linked_to(&a).await;
    b.links.send(a.id, &[WIRE, 250, 0]);
    b.links.send(a.id, &[WIRE + 1, 10, 0]);
    b.links.send(a.id, &[]);
    b.links.send(a.id, &control("known"));
    until(|| a.frames() == [control("known")]).await;
    assert_eq!(a.links.counts.skipped.load(Ordering::Relaxed), 3);
}
