//! Each of actix's response types works through a bird's mailbox.

use crate::calls::bird_ref::BirdRef;
use crate::tests::birds::*;
use crate::tests::fake::*;

/// A [`Probe`] that runs as a bird and is called through its mailbox.
struct Probed {
    nest: Plane,
    bird: BirdRef<Probe>,
    name: &'static str,
}

impl Probed {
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

#[actix::test]
async fn values_and_all_kinds_of_futures_return_their_answers() {
    let probed = Probed::new("kinds").await;
    assert_eq!(probed.bird.send(Add(4)).await, Ok(4));
    let later = probed.bird.send(Later("kinds-later".into())).at_once();
    let act = probed.bird.send(ActLater("kinds-act".into())).at_once();
    assert_eq!(probed.bird.send(Add(1)).await, Ok(5), "neither future delays the next message");
    gate("kinds-act").notify_one();
    assert_eq!(act.await, Ok(6));
    gate("kinds-later").notify_one();
    assert_eq!(later.await, Ok(4));
    let atomic = probed.bird.send(Atomic("kinds-atomic".into())).at_once();
    gate("kinds-atomic").notify_one();
    assert_eq!(atomic.await, Ok(7));
}

#[actix::test]
async fn an_atomic_response_has_exclusive_access_to_the_bird() {
    let probed = Probed::new("exclusive").await;
    let atomic = probed.bird.send(Atomic("exclusive".into())).at_once();
    let next = probed.bird.send(Later("exclusive-next".into())).at_once();
    probed.begun("exclusive").await;
    // Keep the thread running by calling another bird on it. The `exclusive` bird has time to
    // handle `next` during these calls, but must not do so yet.
    let other = probed.nest.start::<Probe>("exclusive-other", Plan::default()).await;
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
async fn messages_are_handled_in_the_order_in_which_they_were_sent() {
    let probed = Probed::new("order").await;
    for n in 0..500 {
        probed.bird.do_send(Note(n));
    }
    assert_eq!(probed.bird.send(Add(0)).await, Ok(0));
    let numbers: Vec<u64> = diary("order").iter().filter_map(|entry| entry.parse().ok()).collect();
    assert_eq!(numbers, (0..500).collect::<Vec<_>>());
}
