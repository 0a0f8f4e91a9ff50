//! Users who follow birds. They report all that they get to the ledger, which checks it.

use std::time::Duration;

use flock_actix::birds::Hears;
use flock_actix::feeds::{Follow, Publishes};
use flock_actix::{BirdRef, Flock};
use tokio::task::spawn_local;

use super::birds::{Fussy, Handled, Peek, Steady, is_started_by_request};
use super::ledger;
use super::scenario_runner::ScenarioRunner;

/// The names under which followers are present. There are few, so that followers share them.
const PEOPLE: [&str; 3] = ["ada", "bob", "cyd"];

/// What a follower does.
#[derive(Clone, Copy)]
struct FollowerBehaviour {
    name: Option<&'static str>,
    /// How long the follower takes for each item.
    pause: Duration,
}

impl ScenarioRunner<'_> {
    /// Sometimes adds followers to a bird, or drops one.
    pub(super) fn follower_step(&mut self) {
        match self.rng.below(12) {
            0..=1 => {
                // Most names have no bird, so prefer those that have.
                let running: Vec<_> = ledger::nests_by_bird()
                    .into_keys()
                    .filter(|bird| is_started_by_request(bird))
                    .collect();
                let chosen = self.rng.pick(&running).cloned().filter(|_| !self.rng.one_in(8));
                let bird = chosen.unwrap_or_else(|| self.some_bird());
                (0..=self.rng.below(3)).for_each(|_| self.add_follower(bird.clone()));
            }
            2..=3 => {
                if let Some(&number) = self.rng.pick(&ledger::followers()) {
                    ledger::follower_ends(number, "is dropped");
                }
            }
            _ => {}
        }
    }

    fn add_follower(&mut self, bird: String) {
        let Some(user) = self.some_up() else { return };
        let behaviour = FollowerBehaviour {
            name: PEOPLE.get(self.rng.below(4) as usize).copied(),
            pause: Duration::from_millis(if self.rng.one_in(4) { 3 } else { 0 }),
        };
        let host = self.nodes[user].name().to_owned();
        self.nodes[user].with_nest(move |nest| {
            if bird.starts_with("fussy") {
                spawn::<Fussy>(nest, &host, &bird, behaviour)
            } else {
                spawn::<Steady>(nest, &host, &bird, behaviour)
            }
        });
    }
}

trait Followed: Publishes<Event = Handled, Presence = ()> + Hears<Peek> {}

impl Followed for Steady {}
impl Followed for Fussy {}

fn spawn<B: Followed>(nest: &Flock, host: &str, bird: &str, behaviour: FollowerBehaviour) {
    let (number, dropped) = ledger::follower_begins(host, bird, behaviour.name);
    let bird = nest.bird::<B>(bird).expect("the bird's name is valid");
    spawn_local(async move {
        tokio::select! {
            // A random order would make the scenario differ from run to run.
            biased;
            _ = dropped => {}
            () = follow(bird, number, behaviour) => {}
        }
    });
}

async fn follow<B: Followed>(bird: BirdRef<B>, number: u64, behaviour: FollowerBehaviour) {
    let mut request = bird.follow(Peek);
    if let Some(name) = behaviour.name {
        request = request.present_as(name, ());
    }
    let mut following = match request.await {
        Ok(following) => following,
        Err(error) => return ledger::follower_ends(number, format_args!("is refused: {error}")),
    };
    while let Some(item) = following.next().await {
        ledger::feed_item(number, &item);
        if matches!(item, Follow::End(_)) {
            return;
        }
        if !behaviour.pause.is_zero() {
            tokio::time::sleep(behaviour.pause).await;
        }
    }
    ledger::broken("I21", format!("the feed of follower {number} is over without a reason"));
}
