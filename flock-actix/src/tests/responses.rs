//! Each response type works the same through a bird's inbox as through actix's mailbox.

use actix::prelude::*;

use crate::calls::bird_ref::BirdRef;
use crate::tests::birds::*;
use crate::tests::fake::*;

/// A [`Probe`] that runs as a bird and is called through its inbox.
struct Both {
    nest: Plane,
    bird: BirdRef<Probe>,
    name: &'static str,
}

impl Both {
    async fn new(name: &'static str) -> Self {
        let nest = alone();
        let bird = nest.start::<Probe>(name, Plan::default()).await;
        Self { nest, bird, name }
    }

    async fn begun(&self, key: &str) {
        let entry = format!("begun {key}");
        until("the call is being handled", || diary(self.name).contains(&entry)).await;
    }
}

/// A [`Probe`] that runs as a plain actor, without a flock, and is called through actix's mailbox.
struct Plain(Addr<Probe>);

#[actix::test]
async fn values_and_all_kinds_of_futures_return_their_answers() {
    let both = Both::new("kinds").await;
    assert_eq!(both.bird.send(Add(4)).await, Ok(4));
    let later = both.bird.send(Later("kinds-later".into())).at_once();
    let act = both.bird.send(ActLater("kinds-act".into())).at_once();
    assert_eq!(both.bird.send(Add(1)).await, Ok(5), "neither future delays the next message");
    gate("kinds-act").notify_one();
    assert_eq!(act.await, Ok(6));
    gate("kinds-later").notify_one();
    assert_eq!(later.await, Ok(4));
    let atomic = both.bird.send(Atomic("kinds-atomic".into())).at_once();
    gate("kinds-atomic").notify_one();
    assert_eq!(atomic.await, Ok(7));
}

#[actix::test]
async fn an_atomic_response_has_exclusive_access_to_the_bird() {
    let both = Both::new("exclusive").await;
    let atomic = both.bird.send(Atomic("exclusive".into())).at_once();
    let next = both.bird.send(Later("exclusive-next".into())).at_once();
    both.begun("exclusive").await;
    // Keep the thread running by calling another bird on it. The `exclusive` bird has time to
    // handle `next` during these calls, but must not do so yet.
    let other = both.nest.start::<Probe>("exclusive-other", Plan::default()).await;
    for n in 1..20 {
        assert_eq!(other.send(Add(1)).await, Ok(n));
    }
    assert_eq!(diary("exclusive").len(), 2, "the next message waits");
    gate("exclusive").notify_one();
    assert_eq!(atomic.await, Ok(1));
    gate("exclusive-next").notify_one();
    assert_eq!(next.await, Ok(1));
}

#[actix::test]
async fn the_mailbox_behaves_the_same() {
    let plain = Plain(Probe::create(|_| Probe::plain("plain")));
    assert_eq!(plain.0.send(Add(4)).await, Ok(4));
    let later = plain.0.send(Later("plain-later".into()));
    let act = plain.0.send(ActLater("plain-act".into()));
    assert_eq!(plain.0.send(Add(1)).await, Ok(5));
    gate("plain-act").notify_one();
    assert_eq!(act.await, Ok(6));
    gate("plain-later").notify_one();
    assert_eq!(later.await, Ok(4));
    let atomic = plain.0.send(Atomic("plain-atomic".into()));
    let next = plain.0.send(Add(1));
    gate("plain-atomic").notify_one();
    assert_eq!(atomic.await, Ok(7));
    assert_eq!(next.await, Ok(8));
}

#[actix::test]
async fn messages_are_handled_in_the_order_in_which_they_were_sent() {
    let both = Both::new("order").await;
    for n in 0..500 {
        both.bird.do_send(Note(n));
    }
    assert_eq!(both.bird.send(Add(0)).await, Ok(0));
    let numbers: Vec<u64> = diary("order").iter().filter_map(|entry| entry.parse().ok()).collect();
    assert_eq!(numbers, (0..500).collect::<Vec<_>>());
}
