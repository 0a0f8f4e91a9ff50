//! The task that serves one queue of the lobby, round after round.
//!
//! It belongs to the nest, so that no round depends on a caller who may be slow or gone.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::calls::durable_call::KEYED_DEADLINE;
use crate::delivery::DataPlane;
use crate::durable::storage::Storage;
use crate::durable::transactions::hold::{self, Hold, Purpose};
use crate::durable::transactions::limits::ROUND_WITHIN;
use crate::durable::transactions::lobby::{Lobby, Reply, Waiter, Wants};
use crate::durable::transactions::pacer::Pacer;
use crate::durable::transactions::plan::{Named, Plan};
use crate::durable::transactions::round::{Round, Seat};
use crate::durable::transactions::round_size::Course;
use crate::durable::transactions::seating;
use crate::durable::transactions::taking::{Begun, greet_later_birds, take_all};
use crate::error::CallError;

/// How long a queue for several birds keeps the other such queues from asking. One of its birds may be stuck.
const SIDE_DOOR_FOR: Duration = Duration::from_secs(1);

struct Usher {
    plane: Arc<DataPlane>,
    storage: Arc<Storage>,
    wants: Wants,
    birds: Vec<Named>,
}

/// Tells a member how its round has ended.
type Outcome = oneshot::Sender<Result<(), CallError>>;

pub(super) fn start(first: &Plan, birds: Vec<Named>) {
    let wants = Wants::new(first, &birds);
    let usher = Usher { plane: first.plane.clone(), storage: first.storage.clone(), wants, birds };
    first.plane.spawn(usher.run());
}

impl Usher {
    async fn run(self) {
        while let Some(holds) = self.next_holds().await {
            self.serve(holds).await;
        }
    }

    /// `None` once the queue is empty.
    async fn next_holds(&self) -> Option<Vec<Hold>> {
        let lobby = Lobby::of(&self.storage);
        loop {
            let door = match lobby.side_door(&self.wants) {
                Some(door) => Some(door.lock_owned().await),
                None => None,
            };
            let newest = lobby.newest_or_close(&self.wants)?;
            let mut taking = pin!(self.take_wanted_birds(&newest));
            let mut early = None;
            if let Some(_door) = door {
                early = timeout(SIDE_DOOR_FOR, &mut taking).await.ok();
            }
            let taken = if let Some(taken) = early { taken } else { taking.await };
            match taken {
                Ok(holds) => return Some(holds),
                Err(error) => {
                    for waiter in lobby.take_until(&self.wants, newest.made()) {
                        waiter.tell(Reply::Failed(error.clone()));
                    }
                }
            }
        }
    }

    /// Asks with the time of the newest transaction, since a stop that refuses that one refuses all.
    async fn take_wanted_birds(&self, newest: &Plan) -> Result<Vec<Hold>, CallError> {
        let mut pacer = self.pacer();
        pacer.wait(greet_later_birds(newest, &self.birds)).await?;
        match take_all(newest, &self.birds, Purpose::Wanted, &mut pacer).await? {
            Begun::Holds(holds) => Ok(holds),
            Begun::Receipt(_) => Err(CallError::Interrupted),
        }
    }

    async fn serve(&self, holds: Vec<Hold>) {
        let lobby = Lobby::of(&self.storage);
        let mut pacer = self.pacer();
        let candidates = lobby.take_members(&self.wants, self.plane.now());
        let patience = hold::patience(&self.plane, &self.storage);
        let (members, holds) =
            seating::seat(&self.plane, candidates, holds, patience, &mut pacer).await;
        if members.is_empty() {
            return;
        }
        lobby.note_held(holds.iter().map(|it| &it.bird), self.plane.now());
        let round = Round::new(members.iter().map(|it| it.plan.clone()).collect(), holds, None);
        let course = match <[_; 1]>::try_from(members) {
            Ok([only]) => {
                only.tell(Reply::Seat(Seat::alone(round)));
                Course::default()
            }
            Err(members) => self.lead(round, members, &mut pacer).await,
        };
        lobby.note_course(&self.wants, &course);
    }

    async fn lead(&self, round: Round, members: Vec<Waiter>, pacer: &mut Pacer) -> Course {
        let roster = round.roster.clone();
        pacer.leases = roster.leases.clone();
        let seated = members.len();
        let began = self.plane.now();
        let outcomes = run_closures(&round, members, pacer).await;
        let ended = self.plane.now();
        let birds_per_member = roster.bird_count().div_ceil(seated);
        let finished = round.finish(pacer).await;
        let answered = if finished.is_ok() { outcomes.len() } else { 0 };
        let course = Course {
            answered,
            in_vain: roster.unseated().len() + outcomes.len() - answered,
            time: ended.since(began),
            bytes: roster.bytes_in_store().unwrap_or(0),
            birds_per_member,
        };
        match finished {
            Ok(confirmed) => {
                // The next round needn't wait for this.
                self.plane.spawn(async move {
                    confirmed.await;
                    tell_all(outcomes, &Ok(()));
                });
            }
            Err(error) if error.is_transient() => tell_all(outcomes, &Err(error)),
            // This may be due to one member, who gets it again when it goes alone.
            Err(_) => tell_all(outcomes, &Err(CallError::Interrupted)),
        }
        course
    }

    fn pacer(&self) -> Pacer {
        Pacer::new(self.plane.clone(), self.plane.now() + KEYED_DEADLINE)
    }
}

/// Returns those whose closures have returned in time. The others are interrupted.
async fn run_closures(round: &Round, members: Vec<Waiter>, pacer: &mut Pacer) -> Vec<Outcome> {
    let roster = &round.roster;
    let mut outcomes = Vec::with_capacity(members.len());
    for (number, member) in members.into_iter().enumerate() {
        let (to, outcome) = oneshot::channel();
        outcomes.push((number, to));
        member.tell(Reply::Seat(Seat::shared(roster.clone(), number, outcome)));
    }
    let began = roster.plan(0).plane.now();
    let mut all_ended = pin!(roster.all_ended());
    if pacer.wait_until(began + ROUND_WITHIN / 2, &mut all_ended).await.is_err() {
        // Whoever takes the whole second half would hold up the next round, too.
        let first = roster.first_running();
        let _ = pacer.wait_until(began + ROUND_WITHIN, all_ended).await;
        let evicted = roster.evict_the_rest();
        if let Some(member) = first.filter(|it| evicted.has(*it)) {
            roster.blame(member);
        }
    }
    let returned = roster.fates().returned;
    outcomes.into_iter().filter(|(number, _)| returned.has(*number)).map(|(_, to)| to).collect()
}

fn tell_all(members: Vec<Outcome>, outcome: &Result<(), CallError>) {
    members.into_iter().for_each(|it| _ = it.send(outcome.clone()));
}
