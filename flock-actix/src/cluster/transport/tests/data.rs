//! Data links: the order of frames, the limits of buffers, and what happens to frames when a link
//! ends.

use std::sync::Arc;
use std::time::Duration;

use flock_proto::{Hlc, Input, NestId};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::base::runtime::host::Host;
use crate::base::runtime::lock;
use crate::base::runtime::threads::Threads;
use crate::cluster::transport::LinkConfig;
use crate::cluster::transport::hello::{HandshakeFrame, LinkKind};
use crate::cluster::transport::interface::{DataLink, LinkError, Links};
use crate::cluster::transport::tests::fixture::{
    TestNest, append, data, identity, nest, nest_of, nest_on, nest_with,
    no_frame_is_both_delivered_and_returned, until,
};

#[tokio::test]
async fn frames_keep_their_order_even_before_the_link_is_open() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    let link = a.data_link(&b);
    let frames: Vec<_> = (0..2000).map(|n| data(&n.to_string())).collect();
    for frame in &frames {
        let (head, body) = frame.split_at(2);
        append(&link, head, body).await;
    }
    until(|| lock(&b.recorded.frames).len() == frames.len()).await;
    assert_eq!(*lock(&b.recorded.frames), frames);
}

#[tokio::test]
async fn a_peer_that_has_left_is_not_dialled_while_it_is_still_in_the_view() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    a.knows(&[&a, &b]);
    assert!(a.links.data(b.id, None).is_some());
    a.links.release(b.id);
    a.knows(&[&a, &b]);
    assert!(a.links.data(b.id, None).is_none());
    a.knows(&[&a]);
    assert!(lock(&a.links.open).departed.is_empty());
}

#[tokio::test]
async fn a_nest_does_not_leave_while_a_welcomed_link_waits_for_its_thread() {
    let threads = Threads::start(&Host::default(), "b", 1).await.unwrap();
    let a = nest("a", 1).await;
    let b = nest_on(threads.executors.clone(), ("canaries", "b", 2), LinkConfig::default()).await;
    a.knows(&[&a, &b]);
    let (release, blocked) = std::sync::mpsc::channel::<()>();
    threads.executors.at(None).spawn(async move { blocked.recv() });
    a.links.data(b.id, None).unwrap().append(&data("call"), &[]).unwrap();
    until(|| a.links.written.read()[0] > 0).await;
    assert!(!b.links.may_leave());
    drop(release);
    until(|| *lock(&b.recorded.frames) == [data("call")]).await;
    threads.stop();
}

#[tokio::test]
async fn replies_return_over_the_link_of_the_call() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    a.data_link(&b).append(&data("call"), &[]).unwrap();
    until(|| !lock(&b.recorded.links).is_empty()).await;
    let back: Arc<dyn DataLink> = lock(&b.recorded.links)[0].clone();
    assert_eq!(back.peer(), a.id);
    back.append(&data("reply"), &[]).unwrap();
    until(|| *lock(&a.recorded.frames) == [data("reply")]).await;
}

#[tokio::test]
async fn frames_from_16_kib_to_16_mib_are_delivered() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    let link = a.data_link(&b);
    for len in [16 * 1024, 16 * 1024 + 1, 1 << 20, (1 << 20) + 7, 16 << 20] {
        let body: Vec<u8> = (0..len).map(|i| (i * 31 % 251) as u8).collect();
        append(&link, &data(""), &body).await;
        until(|| lock(&b.recorded.frames).last().is_some_and(|f| f[2..] == body)).await;
    }
    let beyond = vec![0; crate::cluster::transport::frame::MAX_FRAME];
    assert_eq!(link.append(&data(""), &beyond), Err(LinkError::Full));
}

/// The writer task can't run before the test awaits something. So the frame must be written by the
/// thread that appends it.
#[tokio::test]
async fn a_frame_without_successors_is_sent_at_once() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    let link = a.data_link(&b);
    link.append(&data("opens the link"), &[]).unwrap();
    until(|| lock(&b.recorded.frames).len() == 1 && a.links.written.read()[0] == 1).await;
    link.append(&data("waits"), &[]).unwrap();
    assert_eq!(a.links.written.read()[0], 1);
    link.append_with_hint(1, &data("leaves, and takes along what waits"), &[]).unwrap();
    assert_eq!(a.links.written.read()[0], 2);
    until(|| lock(&b.recorded.frames).len() == 3).await;
    assert_eq!(lock(&b.recorded.frames)[2], data("leaves, and takes along what waits"));
    assert_eq!(a.links.written.read()[0], 2, "the writer task had nothing left to write");
}

/// A frame of 104 bytes, including its length prefix.
fn hundred() -> Vec<u8> {
    data(&"x".repeat(98))
}

#[tokio::test]
async fn calls_are_flushed_in_batches_of_two_fifths() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    let link = a.data_link(&b);
    link.append(&data("opens the link"), &[]).unwrap();
    until(|| lock(&b.recorded.frames).len() == 1 && a.links.written.read()[0] == 1).await;
    for n in 1..=50 {
        link.append_with_hint(50, &hundred(), &[]).unwrap();
        let writes = 1 + u64::from(n >= 20) + u64::from(n >= 40);
        assert_eq!(a.links.written.read()[0], writes, "with {n} of 50");
    }
    // These 50 frames have no batching hint, so `append` doesn't flush them. The writer task sends
    // them in one write, together with the 10 frames left over from the loop above.
    (0..50).for_each(|_| link.append(&hundred(), &[]).unwrap());
    assert_eq!(a.links.written.read()[0], 3);
    until(|| lock(&b.recorded.frames).len() == 101).await;
    assert_eq!(a.links.written.read()[0], 4);
}

#[tokio::test]
async fn replies_are_flushed_in_batches_of_two_thirds_of_the_calls() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    let link = a.data_link(&b);
    // Repeated until the moving average of frames per read is close to 30.
    for n in 1..=12 {
        (0..30).for_each(|_| link.append(&hundred(), &[]).unwrap());
        until(|| lock(&b.recorded.frames).len() == n * 30).await;
    }
    let back: Arc<dyn DataLink> = lock(&b.recorded.links)[0].clone();
    let before = b.links.written.read()[0];
    (0..19).for_each(|_| back.append(&hundred(), &[]).unwrap());
    assert_eq!(b.links.written.read()[0], before);
    (0..3).for_each(|_| back.append(&hundred(), &[]).unwrap());
    assert_eq!(b.links.written.read()[0], before + 1);
    until(|| lock(&a.recorded.frames).len() == 22).await;
    // Only replies are batched by `frames_per_read`. These frames are sent by the calling nest, so
    // they aren't flushed early.
    let before = a.links.written.read()[0];
    (0..100).for_each(|_| link.append(&hundred(), &[]).unwrap());
    assert_eq!(a.links.written.read()[0], before);
}

#[tokio::test]
async fn a_full_buffer_rejects_frames_until_it_drains() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    let link = a.data_link(&b);
    link.append(&data("first"), &[]).unwrap();
    until(|| lock(&b.recorded.frames).len() == 1).await;
    a.links.partition.cut([b.name.to_string()]);
    let mut taken = 1;
    while link.append(&data(""), &[7; 1000]).is_ok() {
        taken += 1;
        tokio::task::yield_now().await;
    }
    assert!(taken < 80, "64 KiB took {taken} frames of 1 kB");
    assert_eq!(link.append(&data(""), &[7; 1000]), Err(LinkError::Full));
    assert!(link.is_over_high_water());
    a.links.partition.heal();
    until(|| !link.is_over_high_water()).await;
    until(|| lock(&b.recorded.frames).len() == taken).await;
}

#[tokio::test]
async fn a_link_that_finds_no_connection_in_time_returns_every_frame() {
    let (a, b) = (impatient("a", 1).await, nest_of("sparrows", "b", 2).await);
    let link = a.data_link(&b);
    link.append(&data("one"), &[]).unwrap();
    link.append(&data("two"), &[]).unwrap();
    until(|| lock(&a.recorded.closed).len() == 1).await;
    let unwritten = lock(&a.recorded.closed)[0].clone();
    assert_eq!(unwritten, [&[5, 0, 0, 0], &data("one")[..], &[5, 0, 0, 0], &data("two")].concat());
    assert_eq!(link.append(&data("three"), &[]), Err(LinkError::Closed));
    assert!(a.links.data(b.id, None).is_some_and(|next| next.id() != link.id()));
}

/// A nest that soon gives up a link without a connection.
async fn impatient(name: &str, id: u64) -> TestNest {
    let resume_within = Duration::from_millis(100);
    nest_with("canaries", name, id, LinkConfig { resume_within, ..LinkConfig::default() }).await
}

#[tokio::test]
async fn another_incarnation_at_the_address_receives_no_frame() {
    let (a, mut b) = (impatient("a", 1).await, nest("b", 2).await);
    b.id = NestId(9);
    a.knows(&[&a, &b]);
    a.links.data(NestId(9), None).unwrap().append(&data("x"), &[]).unwrap();
    until(|| lock(&a.recorded.closed).len() == 1).await;
    assert!(lock(&b.recorded.frames).is_empty());
}

#[tokio::test]
async fn the_links_to_a_dead_peer_end_in_both_directions() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    a.data_link(&b).append(&data("x"), &[]).unwrap();
    b.data_link(&a).append(&data("y"), &[]).unwrap();
    until(|| lock(&a.recorded.frames).len() == 1 && lock(&b.recorded.frames).len() == 1).await;
    a.knows(&[&a]);
    assert_eq!(lock(&a.recorded.closed).len(), 2);
    until(|| !lock(&b.recorded.closed).is_empty()).await;
}

#[tokio::test]
async fn only_nests_in_the_view_are_dialled() {
    let a = nest("a", 1).await;
    a.knows(&[&a]);
    assert!(a.links.data(NestId(77), None).is_none());
    assert!(a.links.data(a.id, None).is_none());
}

#[tokio::test]
async fn beyond_the_limit_a_peers_oldest_data_link_is_closed() {
    let config = LinkConfig { data_links_each: 8, ..LinkConfig::default() };
    let a = nest_with("canaries", "a", 1, config).await;
    let hello = identity("mallory", 66).hello(LinkKind::Data, Hlc::at(a.links.now()), 1);
    let mut open = Vec::new();
    for n in 1..=20 {
        let mut stream = TcpStream::connect(&a.address).await.unwrap();
        stream.write_all(&HandshakeFrame::Hello(hello.clone()).encode()).await.unwrap();
        // Send a frame and wait for it to arrive, which proves that the listener has registered the
        // link.
        stream.write_all(&[&[3, 0, 0, 0], &data("x")[..]].concat()).await.unwrap();
        until(|| lock(&a.recorded.frames).len() == n).await;
        open.push(stream);
    }
    until(|| lock(&a.recorded.closed).len() == 12).await;
    assert_eq!(lock(&a.links.open).count(), 8);
}

#[tokio::test]
async fn peers_are_refused_beyond_the_maximum_number_of_links() {
    let config = LinkConfig { most_links: 2, ..LinkConfig::default() };
    let a = nest_with("canaries", "a", 1, config).await;
    let (b, c) = (nest("b", 2).await, nest("c", 3).await);
    b.is_linked_to(&a).await;
    c.links.dial(a.address.clone());
    until(|| a.opened() == 2).await;
    let late = nest("late", 9).await;
    late.links.dial(a.address.clone());
    let failed = |input: &Input| matches!(input, Input::DialFailed { why, .. } if why.contains("too many links"));
    until(|| lock(&late.recorded.inputs).iter().any(failed)).await;
}

#[tokio::test]
async fn a_link_that_ends_returns_no_frame_that_was_delivered() {
    no_frame_is_both_delivered_and_returned(nest("a", 1).await, nest("b", 2).await).await;
}
