//! Private events reach only their user, and a revoked user gets nothing more.

use flock_actix::feeds::{Follow, FollowError};
use futures_util::StreamExt as _;
use serde_json::json;

use crate::bench::{Bench, open};
use crate::client::{closed, event, start};
use crate::desk::{DeskCalls as _, Enter, socket};

#[simulated::test]
async fn a_private_event_reaches_the_followers_of_its_user_and_no_other_by_any_transport() {
    for nest in [0, 1] {
        let bench = Bench::new(2).await;
        let desk = bench.desk(nest);
        let follow = || desk.follow(Enter { user: String::new() });
        let mut ada = bench.enter(nest, "ada").await;
        let mut bob = bench.enter(nest, "bob").await;
        let own = follow().as_user("ada").await.unwrap();
        let others = [follow(), follow().as_user("bob"), follow().present_as("ada", ())];
        let mut followers = vec![(own, "secret")];
        for other in others {
            followers.push((other.await.unwrap(), "public"));
        }
        let sse = follow().as_user("bob").await.unwrap().sse();
        desk.whisper("ada".into(), "secret".into()).await.unwrap();
        desk.shout("public".into()).await.unwrap();

        // The user reads first, so the others would find the event decoded.
        ada.gets(&[event("secret"), event("public")]).await;
        for (follower, expected) in followers {
            let mut events =
                follower.filter(|item| std::future::ready(matches!(item, Follow::Event(_))));
            assert_eq!(events.next().await, Some(Follow::Event(String::from(expected).into())));
        }
        bob.gets(&[event("public")]).await;
        let mut events = sse.filter(|chunk| {
            std::future::ready(chunk.as_ref().unwrap().starts_with(b"data: {\"event"))
        });
        assert_eq!(events.next().await.unwrap().unwrap(), "data: {\"event\":\"public\"}\n\n");
    }
}

#[simulated::test]
async fn a_user_has_a_name_of_1_to_200_bytes() {
    let bench = Bench::new(1).await;
    for user in [String::new(), "x".repeat(201)] {
        let follower = bench.desk(0).follow(Enter { user: user.clone() }).as_user(&user).await;
        assert_eq!(follower.err(), Some(FollowError::BadUser));
        let mut client = open(socket(&bench.desk(0), &user)).await;
        client.gets(&[closed(4400)]).await;
    }
    let mut longest = bench.enter(0, &"x".repeat(200)).await;
    longest.command("i".repeat(40), json!({ "add": "the key fits" })).await;
    longest.gets(&[event("the key fits")]).await;
}

#[simulated::test]
async fn a_revoked_user_is_refused_at_once_and_again_and_runs_no_command() {
    let bench = Bench::new(2).await;
    let mut ada = bench.enter(1, "ada").await;
    let mut bob = bench.enter(1, "bob").await;
    bench.desk(0).ban("bob".into()).await.unwrap();
    bench.desk(0).shout("after".into()).await.unwrap();
    bob.gets(&[closed(4403)]).await;
    assert_eq!(ada.next().await, start(&[]));

    let mut bob = bench.connect(1, "bob").await;
    bob.command(1, json!({ "add": "forbidden" })).await;
    bob.gets(&[closed(4403)]).await;
    assert!(bench.added(0).await.is_empty());
}

#[simulated::test]
async fn a_socket_can_leave_events_out() {
    let bench = Bench::new(1).await;
    let mut ada = open(
        socket(&bench.desk(0), "ada").only_events(|event| event != "dull").only_events(|_| true),
    )
    .await;
    ada.hello().await;
    ada.gets(&[start(&[])]).await;
    let mut bob = bench.enter(0, "bob").await;
    for text in ["dull", "news"] {
        bench.desk(0).shout(text.into()).await.unwrap();
    }
    bob.gets(&[event("dull"), event("news")]).await;
    ada.gets(&[event("news")]).await;
}

#[simulated::test]
async fn a_user_who_is_being_revoked_gets_no_transient_event() {
    let bench = Bench::new(1).await;
    let mut bob = bench.enter(0, "bob").await;
    bench.desk(0).ban_and_hint("bob".into(), "secret".into()).await.unwrap();
    bob.gets(&[closed(4403)]).await;
}
