//! Each of actix's response types works through a bird's mailbox.

use crate::tests::birds::*;
use crate::tests::fake::*;

#[actix::test]
async fn values_and_all_kinds_of_futures_return_their_answers() {
    let (_nest, wren) = lone_probe("kinds").await;
    assert_eq!(wren.send(Add(4)).await, Ok(4));
    let later = wren.send(Later("kinds-later".into())).at_once();
    let act = wren.send(ActLater("kinds-act".into())).at_once();
    assert_eq!(wren.send(Add(1)).await, Ok(5), "neither future delays the next message");
    signal("kinds-act").notify_one();
    assert_eq!(act.await, Ok(6));
    signal("kinds-later").notify_one();
    assert_eq!(later.await, Ok(4));
    let atomic = wren.send(Atomic("kinds-atomic".into())).at_once();
    signal("kinds-atomic").notify_one();
    assert_eq!(atomic.await, Ok(7));
}

#[actix::test]
async fn an_atomic_response_has_exclusive_access_to_the_bird() {
    let (nest, wren) = lone_probe("exclusive").await;
    let atomic = wren.send(Atomic("exclusive".into())).at_once();
    let next = wren.send(Later("exclusive-next".into())).at_once();
    let begun = "begun exclusive".to_owned();
    until("the call is being handled", || history("exclusive").contains(&begun)).await;
    // Keep the thread running by calling another bird on it. The `exclusive` bird has time to
    // handle `next` during these calls, but must not do so yet.
    let other = nest.start::<Probe>("exclusive-other", Plan::default()).await;
    for n in 1..20 {
        assert_eq!(other.send(Add(1)).await, Ok(n));
    }
    assert_eq!(history("exclusive").len(), 2, "the next message waits");
    signal("exclusive").notify_one();
    assert_eq!(atomic.await, Ok(1));
    signal("exclusive-next").notify_one();
    assert_eq!(next.await, Ok(1));
}

#[actix::test]
async fn messages_are_handled_in_the_order_in_which_they_were_sent() {
    let (_nest, wren) = lone_probe("order").await;
    for n in 0..500 {
        wren.do_send(Note(n));
    }
    assert_eq!(wren.send(Add(0)).await, Ok(0));
    let numbers: Vec<u64> =
        history("order").iter().filter_map(|entry| entry.parse().ok()).collect();
    assert_eq!(numbers, (0..500).collect::<Vec<_>>());
}
