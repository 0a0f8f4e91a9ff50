//! Data links that outlast their connections, also through a relay.

use std::sync::Arc;

use flock_proto::Via;

use crate::base::runtime::lock;
use crate::cluster::transport::interface::{DataLink, Links as _};
use crate::cluster::transport::tests::fixture::{TestNest, append, data, nest, until};

fn numbered(count: usize) -> Vec<Vec<u8>> {
    (0..count).map(|n| data(&format!("{n} ").repeat(n % 700))).collect()
}

/// Sends the same frames in both directions of one link, and calls `disturb` after each hundred.
async fn pass_frames(a: &TestNest, b: &TestNest, mut disturb: impl FnMut(usize)) {
    let (there, frames) = (a.links.data(b.id, None).unwrap(), numbered(2000));
    append(&there, &frames[0], &[]).await;
    until(|| !lock(&b.recorded.links).is_empty()).await;
    let back: Arc<dyn DataLink> = lock(&b.recorded.links)[0].clone();
    append(&back, &frames[0], &[]).await;
    for (n, frame) in frames.iter().enumerate().skip(1) {
        append(&there, frame, &[]).await;
        append(&back, frame, &[]).await;
        if n % 100 == 0 {
            disturb(n / 100);
        }
    }
    until(|| there.is_acknowledged() && back.is_acknowledged()).await;
    for nest in [a, b] {
        assert!(*lock(&nest.recorded.frames) == frames, "{} has other frames", nest.name);
        assert!(lock(&nest.recorded.closed).is_empty());
    }
}

#[tokio::test]
async fn each_frame_arrives_once_and_in_order_whichever_nest_breaks_the_connection() {
    let (a, b) = (nest("a", 1).await, nest("b", 2).await);
    [&a, &b].iter().for_each(|nest| nest.knows(&[&a, &b]));
    let disconnect = |round: usize| match round % 2 {
        0 => a.links.disconnect(b.id),
        _ => b.links.disconnect(a.id),
    };
    pass_frames(&a, &b, disconnect).await;
}

#[tokio::test]
async fn a_link_changes_between_a_relay_and_the_direct_way_without_a_loss() {
    let (a, b, relay) = (nest("a", 1).await, nest("b", 2).await, nest("relay", 3).await);
    let all = [&a, &b, &relay];
    all.iter().for_each(|nest| nest.knows(&all));
    let reach = |via| a.knows_ways(&all, |id| if id == b.id { via } else { Via::Link });
    reach(Via::Relay(relay.id));
    pass_frames(&a, &b, |round| reach([Via::Relay(relay.id), Via::Link][round % 2])).await;
    assert!(lock(&relay.recorded.frames).is_empty(), "the relay reads no frame");
}

#[tokio::test]
async fn a_relay_connects_two_nests_that_cannot_reach_each_other() {
    let (a, b, relay) = (nest("a", 1).await, nest("b", 2).await, nest("relay", 3).await);
    let all = [&a, &b, &relay];
    all.iter().for_each(|nest| nest.knows(&all));
    a.links.partition.cut([b.name.to_string()]);
    b.links.partition.cut([a.name.to_string()]);
    a.knows_ways(&all, |id| if id == b.id { Via::Relay(relay.id) } else { Via::Link });
    pass_frames(&a, &b, |_| ()).await;
}

#[tokio::test]
async fn a_relay_connects_to_members_only() {
    let (a, b, relay) = (nest("a", 1).await, nest("b", 2).await, nest("relay", 3).await);
    relay.knows(&[&a, &relay]);
    a.knows(&[&a, &b, &relay]);
    let view = a.links.view.load_full();
    let hello = a.links.hello(crate::cluster::transport::hello::LinkKind::Data, 1);
    let refused = a.links.handshake_through(view.member(relay.id).unwrap(), b.id, hello).await;
    assert!(refused.is_err_and(|why| why.to_string().contains("that nest is no member")));
}
