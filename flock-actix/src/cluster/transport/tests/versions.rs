//! Nests of different wire versions refuse each other, with and without encryption.

use flock_proto::{DialFailure, Event, Hlc, Input, NestId};
use serde::{Deserialize, Serialize};

use crate::base::runtime::sockets;
use crate::cluster::security::noise_messages::handshake_frame;
use crate::cluster::transport::frame::{PREFIX, WIRE};
use crate::cluster::transport::handshake::NewConnection;
use crate::cluster::transport::hello::{HandshakeFrame, LinkKind};
use crate::cluster::transport::tests::fixture::{TestNest, answered, nest, nest_of, stranger};

#[path = "../../../../tests/common/recorded.rs"]
mod recorded;

/// What a nest of any version needs in a refusal.
#[derive(Debug, Deserialize)]
struct AnyRefusal {
    code: u8,
    why: String,
    above: u64,
}

/// Sends `hello` to `nest` with the credentials of `peer`, and returns the refusal.
async fn refusal(peer: &TestNest, nest: &TestNest, hello: &[u8]) -> AnyRefusal {
    let (links, at) = (&peer.links, nest.address.parse().unwrap());
    let stream = sockets::dial(&links.executors.host, at, links.config.handshake).await.unwrap();
    let mut connection = NewConnection::new(stream);
    links.secure(&mut connection, true).await.unwrap();
    connection.outgoing.write_all(hello).await.unwrap();
    let answer = connection.read_frame(|frame| Ok(frame.to_vec())).await.unwrap();
    rmp_serde::from_slice(answer.strip_prefix(&[1, 3]).expect("a refusal")).unwrap()
}

fn has_given_up(nest: &TestNest) -> bool {
    nest.inputs(|input| matches!(input, Input::DialFailed { how: DialFailure::Excluded, .. })) > 0
}

/// Checks that a nest of version 0.1.8 with the credentials of `peer` can't join `nest`, which is up.
pub(super) async fn assert_refuses_0_1_8(peer: &TestNest, nest: &TestNest) {
    nest.knows(&[nest]);
    let AnyRefusal { code, why, above } = refusal(peer, nest, recorded::HELLO).await;
    // After any other code, that version may form a flock of its own.
    assert_eq!((code, above), (12, 0));
    assert!(why.contains("stop all nests of one version"), "{why}");
    let [Event::Refused { peer, why }] = &nest.events()[..] else { panic!("{:?}", nest.events()) };
    assert!(peer.starts_with("old at ") && why.contains("an older version"), "{peer}: {why}");
    assert_eq!(nest.inputs(|_| true), 0, "the nest goes on");
}

#[tokio::test]
async fn a_nest_of_version_0_1_8_is_refused_for_good() {
    assert_refuses_0_1_8(&nest("b", 2).await, &nest("a", 1).await).await;
}

#[tokio::test]
async fn a_later_version_is_refused_for_good_whatever_else_its_hello_has() {
    #[derive(Serialize)]
    struct Later {
        magic: &'static str,
        flock: &'static str,
        min: u8,
        max: u8,
        nest: &'static str,
        address: &'static str,
        id: &'static str,
    }
    let (magic, flock, address, later) = ("flock", "canaries", "127.0.0.1:1", WIRE + 1);
    let hello = Later { magic, flock, min: later, max: later, nest: "b", address, id: "a text" };
    let hello = handshake_frame(1, &rmp_serde::to_vec_named(&hello).unwrap());
    let a = nest("a", 1).await;
    assert_eq!(refusal(&nest("b", 2).await, &a, &hello).await.code, 12);
    assert!(has_given_up(&a), "a joining nest forms no flock beside its peer");
}

#[tokio::test]
async fn another_version_in_another_flock_fails_no_join() {
    let a = nest_of("sparrows", "a", 1).await;
    assert_eq!(refusal(&nest("b", 2).await, &a, recorded::HELLO).await.code, 1);
    assert!(!has_given_up(&a));
}

#[tokio::test]
async fn the_refusal_of_version_0_1_8_says_what_to_do() {
    let why = answered(nest("a", 1).await, recorded::REFUSAL).await;
    assert!(why.contains("stop all nests of the older version, and then start the new"), "{why}");
}

#[test]
fn a_nest_of_version_0_1_8_can_read_a_hello() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Read {
        magic: String,
        flock: String,
        min: u8,
        max: u8,
        nest: String,
        id: NestId,
        address: String,
        clock: Hlc,
        link: LinkKind,
        nonce: u64,
        store: Option<u64>,
        accepted: Option<bool>,
    }
    let versions = |frame: &[u8]| {
        let body = frame[PREFIX..].strip_prefix(&[1, 1]).expect("a hello");
        rmp_serde::from_slice(body).map(|Read { min, max, .. }| (min, max)).unwrap()
    };
    assert_eq!(versions(recorded::HELLO), (1, 1));
    assert_eq!(versions(&HandshakeFrame::Hello(stranger("a", 1)).encode()), (WIRE, WIRE));
}
