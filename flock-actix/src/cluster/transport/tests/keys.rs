//! Nests with a key: which peers are admitted, and which reason a refused peer receives.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::base::runtime::lock;
use crate::cluster::security::noise::tests::ring;
use crate::cluster::security::noise_messages::{Mismatch, SecurityFrame};
use crate::cluster::security::noise_record::session as session_of;
use crate::cluster::security::secure_stream::Session;
use crate::cluster::transport::LinkConfig;
use crate::cluster::transport::frame::MAX_HELLO;
use crate::cluster::transport::hello::{HandshakeFrame, LinkKind, Reason, Refusal};

use crate::cluster::transport::tests::fixture::{
    FOREIGN, TestNest, answered, append, assert_traffic_is_protected, control, data, nest,
    nest_with, no_frame_is_both_delivered_and_returned, pass_frames_of_all_sizes, small_links,
    until,
};
use crate::cluster::transport::tests::versions::assert_refuses_0_1_8;

async fn keyed_of(flock: &str, name: &str, id: u64, keys: &[u8]) -> TestNest {
    let config = LinkConfig {
        keys: Some(ring(keys)),
        handshake: Duration::from_secs(3),
        messages: small_links(),
        ..LinkConfig::default()
    };
    nest_with(flock, name, id, config).await
}

async fn keyed(name: &str, id: u64, keys: &[u8]) -> TestNest {
    keyed_of("canaries", name, id, keys).await
}

async fn frame_of(stream: &mut TcpStream) -> Vec<u8> {
    let length = stream.read_u32_le().await.unwrap();
    let mut frame = vec![0; length as usize];
    stream.read_exact(&mut frame).await.unwrap();
    frame
}

/// Returns all bytes until the connection ends. Panics if the connection stays open.
async fn rest_of(stream: &mut TcpStream) -> Vec<u8> {
    let mut rest = Vec::new();
    let end = tokio::time::timeout(Duration::from_secs(30), stream.read_to_end(&mut rest)).await;
    // Reading may end with a reset, if the nest closed the connection with unread data.
    let _ = end.expect("the connection stays open");
    rest
}

async fn still_links(a: &TestNest) {
    keyed("honest", 77, &[1]).await.reaches(a).await;
}

/// Connects to the nest `at` and performs the key exchange with this key. Sends no hello.
async fn session(at: &TestNest, key: u8) -> (TcpStream, Session) {
    let mut stream = TcpStream::connect(&at.address).await.unwrap();
    let (call, first) = ring(&[key]).initiate("canaries").unwrap();
    stream.write_all(&SecurityFrame::First(&first).encode()).await.unwrap();
    let answer = frame_of(&mut stream).await;
    let Some(SecurityFrame::Second(second)) = SecurityFrame::decode(&answer) else {
        panic!("{answer:?}")
    };
    (stream, session_of(call.finish(second).unwrap()))
}

fn sealed(session: &mut Session, bytes: &[u8]) -> Vec<u8> {
    let wire = std::cell::RefCell::new(Vec::new());
    let write = |some: &[u8]| {
        wire.borrow_mut().extend_from_slice(some);
        Ok(some.len())
    };
    assert_eq!(session.sealer.try_write(bytes, write).unwrap(), bytes.len());
    wire.into_inner()
}

fn hello(of: &TestNest) -> Vec<u8> {
    HandshakeFrame::Hello(of.links.hello(LinkKind::Control, 1)).encode().to_vec()
}

#[tokio::test]
async fn nests_with_one_key_link_and_frames_of_all_sizes_pass_both_ways() {
    let (a, b) = (keyed("a", 1, &[1]).await, keyed("b", 2, &[1]).await);
    pass_frames_of_all_sizes(&a, &b, 65_519).await;
}

#[tokio::test]
async fn frames_keep_their_order_whichever_thread_writes() {
    let (a, b) = (keyed("a", 1, &[1]).await, keyed("b", 2, &[1]).await);
    let link = a.data_link(&b);
    let frames: Vec<_> = (0..2000).map(|n| data(&n.to_string().repeat(n % 90))).collect();
    for frame in &frames {
        append(&link, frame, &[]).await;
    }
    until(|| lock(&b.recorded.frames).len() == frames.len()).await;
    assert_eq!(*lock(&b.recorded.frames), frames);
}

#[tokio::test]
async fn keys_can_be_rotated() {
    let (old, both) = (keyed("old", 1, &[1]).await, keyed("both", 2, &[1, 2]).await);
    let (turned, new) = (keyed("turned", 3, &[2, 1]).await, keyed("new", 4, &[2]).await);
    for (dials, to) in [(&old, &both), (&both, &old), (&old, &turned), (&both, &turned)] {
        dials.links.dial(to.address.clone());
    }
    for (dials, to) in [(&turned, &both), (&turned, &new), (&new, &turned), (&new, &both)] {
        dials.links.dial(to.address.clone());
    }
    let recorded =
        |of: &TestNest, from: &[&str]| from.iter().all(|text| of.frames().contains(&control(text)));
    until(|| {
        old.links.send(both.id, &control("old"));
        new.links.send(both.id, &control("new"));
        turned.links.send(both.id, &control("turned"));
        new.links.send(turned.id, &control("new"));
        recorded(&both, &["old", "new", "turned"]) && recorded(&turned, &["new"])
    })
    .await;
    assert_eq!(both.refusals().len() + turned.refusals().len(), 0);
    new.links.dial(old.address.clone());
    until(|| old.refusals().len() == 1 && new.refusals().len() == 1).await;
}

#[tokio::test]
async fn another_key_another_flock_and_none_at_all_are_told_at_both_ends() {
    let a = keyed("a", 1, &[1]).await;
    let others = [
        (keyed("b", 2, &[2]).await, "another key"),
        (keyed_of("sparrows", "c", 3, &[1]).await, "another flock"),
        (nest("d", 4).await, "no key"),
    ];
    for (n, (other, why)) in others.iter().enumerate() {
        other.links.dial(a.address.clone());
        until(|| other.failed().is_some() && a.refusals().len() == 2 * n + 1).await;
        a.links.dial(other.address.clone());
        until(|| other.refusals().len() == 2 && a.refusals().len() == 2 * n + 2).await;
        let told = [a.refusals(), other.refusals()].concat().join("\n");
        // A wrong key and a wrong flock name cause the same handshake failure, so the reason may
        // mention either.
        assert!(told.contains(why) || told.contains("another flock"), "{told}");
        assert_eq!(a.opened() + other.opened(), 0);
    }
    let bare = others[2].0.refusals();
    assert!(
        bare.iter().any(|why| why.contains("it has a key, and this nest has none")),
        "{bare:?}"
    );
    still_links(&a).await;
}

#[tokio::test]
async fn a_replayed_first_handshake_message_opens_no_link() {
    let (a, b) = (keyed("a", 1, &[1]).await, keyed("b", 2, &[1]).await);
    // The nest `b` dials the attacker, who records the first handshake message that `b` sends.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    b.links.dial(listener.local_addr().unwrap().to_string());
    let (mut caller, _) = listener.accept().await.unwrap();
    let first = frame_of(&mut caller).await;
    let Some(SecurityFrame::First(message)) = SecurityFrame::decode(&first) else {
        panic!("{first:?}")
    };

    let mut replay = TcpStream::connect(&a.address).await.unwrap();
    replay.write_all(&SecurityFrame::First(message).encode()).await.unwrap();
    let answer = frame_of(&mut replay).await;
    assert!(
        matches!(SecurityFrame::decode(&answer), Some(SecurityFrame::Second(_))),
        "the replay can't be detected yet"
    );
    // The attacker has no key and can't encrypt a record. So it replays a record that was encrypted
    // for another link.
    let (mut elsewhere, mut honest) = session(&a, 1).await;
    let record = sealed(&mut honest, &hello(&b));
    replay.write_all(&record).await.unwrap();
    until(|| a.refusals().iter().any(|why| why.contains("can't be decrypted"))).await;
    assert_eq!(rest_of(&mut replay).await, b"", "the nest doesn't answer");
    assert_eq!(a.opened(), 0);
    // The record is accepted over the link for which it was encrypted.
    elsewhere.write_all(&record).await.unwrap();
    until(|| a.opened() == 1).await;
}

#[tokio::test]
async fn a_plain_hello_is_rejected_on_an_encrypted_link() {
    let (a, b) = (keyed("a", 1, &[1]).await, nest("b", 2).await);
    let (mut stream, _) = session(&a, 1).await;
    stream.write_all(&hello(&b)).await.unwrap();
    assert_eq!(rest_of(&mut stream).await, b"");
    until(|| a.refusals().len() == 1).await;
    assert_eq!(a.opened(), 0);
}

#[tokio::test]
async fn an_unauthenticated_peer_may_send_at_most_1_kib() {
    let a = keyed("a", 1, &[1]).await;
    for long in [1025, 1 << 24, u32::MAX] {
        let mut stream = TcpStream::connect(&a.address).await.unwrap();
        stream.write_all(&long.to_le_bytes()).await.unwrap();
        assert_eq!(rest_of(&mut stream).await, b"");
    }
    assert_eq!(a.links.counts.bad.load(Ordering::Relaxed), 3);
    let (mut stream, mut session) = session(&a, 1).await;
    let record = sealed(&mut session, &[0; MAX_HELLO + 5]);
    // The nest must refuse the record as soon as it has received the length field.
    stream.write_all(&record[..2]).await.unwrap();
    assert_eq!(rest_of(&mut stream).await, b"");
    until(|| a.refusals().iter().filter(|why| why.contains("too long")).count() == 4).await;
    still_links(&a).await;
}

#[tokio::test]
async fn a_peer_that_stops_during_the_handshake_is_disconnected_in_time() {
    let a = keyed("a", 1, &[1]).await;
    let silent = TcpStream::connect(&a.address).await.unwrap();
    let (half, _) = session(&a, 1).await;
    for mut stream in [silent, half] {
        assert_eq!(rest_of(&mut stream).await, b"");
    }
    until(|| a.refusals().iter().filter(|why| why.contains("in time")).count() == 2).await;
    still_links(&a).await;
}

#[tokio::test]
async fn a_refusal_from_a_peer_without_the_key_is_not_believed() {
    // A peer without the key claims that the name `b` is taken. If the joining nest `b` believed
    // this, it would give up.
    let b = keyed("b", 2, &[1]).await;
    let liar = TcpListener::bind("127.0.0.1:0").await.unwrap();
    b.links.dial(liar.local_addr().unwrap().to_string());
    let (mut stream, _) = liar.accept().await.unwrap();
    frame_of(&mut stream).await;
    let taken = Refusal::new(Reason::NAME_TAKEN, "a lie");
    stream.write_all(&HandshakeFrame::Refusal(taken).encode()).await.unwrap();
    until(|| b.failed().is_some()).await;
    assert!(!b.is_taken());
}

#[tokio::test]
async fn garbage_gets_no_answer_and_few_reports() {
    let a = keyed("a", 1, &[1]).await;
    for n in 0..100 {
        let mut stream = TcpStream::connect(&a.address).await.unwrap();
        let garbage = if n % 2 == 0 { &b"GET / HTTP/1.1\r\n\r\n"[..] } else { &[2, 0, 0, 0, 7, 7] };
        let _ = stream.write_all(garbage).await;
        assert_eq!(rest_of(&mut stream).await, b"");
    }
    until(|| a.links.counts.refused() == 100).await;
    assert!((16..40).contains(&a.refusals().len()), "{}", a.refusals().len());
    still_links(&a).await;
}

#[tokio::test]
async fn a_man_in_the_middle_can_neither_read_nor_change_frames() {
    for flip_at in [None, Some(4000)] {
        let (a, b) = (keyed("a", 1, &[1]).await, keyed("b", 2, &[1]).await);
        assert_traffic_is_protected(a, b, 200, flip_at, 4000).await;
    }
}

#[tokio::test]
async fn a_nest_without_a_key_receives_only_a_one_byte_reason() {
    let (a, b) = (keyed("a", 1, &[1]).await, nest("b", 2).await);
    let mut stream = TcpStream::connect(&a.address).await.unwrap();
    stream.write_all(&hello(&b)).await.unwrap();
    assert_eq!(rest_of(&mut stream).await, SecurityFrame::Refusal(Mismatch::KEY_NEEDED).encode());
}

#[tokio::test]
async fn a_hello_may_span_several_records() {
    let (a, b) = (keyed("a", 1, &[1]).await, keyed("b", 2, &[1]).await);
    let (mut stream, mut session) = session(&a, 1).await;
    let hello = hello(&b);
    let pieces: Vec<_> = hello.chunks(50).flat_map(|some| sealed(&mut session, some)).collect();
    stream.write_all(&pieces).await.unwrap();
    until(|| a.opened() == 1).await;
}

#[tokio::test]
async fn the_error_for_a_seed_that_is_no_nest_says_so() {
    for (answer, why) in FOREIGN {
        let error = answered(keyed("a", 1, &[1]).await, answer).await;
        assert!(error.contains(why), "{error}");
    }
}

#[tokio::test]
async fn a_link_that_ends_returns_no_frame_that_was_delivered() {
    let (a, b) = (keyed("a", 1, &[1]).await, keyed("b", 2, &[1]).await);
    no_frame_is_both_delivered_and_returned(a, b).await;
}

#[tokio::test]
async fn a_nest_of_version_0_1_8_with_the_same_key_is_refused_for_good() {
    assert_refuses_0_1_8(&keyed("old", 2, &[1]).await, &keyed("a", 1, &[1]).await).await;
}
