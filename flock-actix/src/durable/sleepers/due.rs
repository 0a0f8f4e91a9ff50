//! Wakes the birds whose reminders or jobs are due, or whose outboxes hold old messages. A bird that is
//! awake looks after all these by itself.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use flock_proto::{BirdName, SpeciesId, Time, reminder_backoff};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::durable::jobs;
use crate::durable::sleepers::pace::Pace;
use crate::durable::sleepers::search::{PAGE, Search, Wanted};
use crate::durable::storage::outage::Operation;
use crate::runtime::bugs::{Bug, planted};
use crate::store::WakeUp;

/// The pause between two searches for due rows.
const POLL_EVERY: Duration = Duration::from_millis(250);

/// How many wake-ups a nest remembers for each species. Further birds that stay due are woken in
/// every pass, as fast as the pace allows.
const MAX_REMEMBERED: usize = 16_384;

/// The longest pause between two wake-ups of a bird that stays due.
const LAST_PAUSE: Duration = Duration::from_secs(30);

/// The birds that were woken and were still due in the last pass, for example because they can't
/// hatch. Their wake-ups back off.
#[derive(Default)]
struct Woken {
    birds: HashMap<BirdName, Attempts>,
    pass: u64,
}

struct Attempts {
    due: i64,
    count: u32,
    next: Time,
    pass: u64,
}

/// Asks the store about all searches at once. Each that has rows gets a pass of its own, so that a long
/// pass delays no other.
pub(super) async fn wake_when_due(pace: Arc<Pace>) {
    if planted(Bug::SoundSleep) {
        return;
    }
    let durable = pace.plane.all_species().filter(|species| species.rules.durable);
    let searches = durable.flat_map(|species| {
        let due = Search { species: species.name, wanted: Wanted::Due, is_rare: false };
        [due].into_iter().chain(jobs::search::all_of(species.name, &pace.storage.jobs))
    });
    let mut idle: Vec<_> = searches.map(|search| (search, Woken::default())).collect();
    let mut passes = JoinSet::new();
    let mut polls = 0;
    while !pace.plane.is_closed() && idle.len() + passes.len() > 0 {
        idle.extend(std::iter::from_fn(|| passes.try_join_next()).flatten());
        polls += 1;
        let is_asked = |search: &Search| search.is_in_poll(polls) && search.wants_more(&pace);
        let asked: Vec<_> = idle.extract_if(.., |(search, _)| is_asked(search)).collect();
        let queries: Vec<_> = asked.iter().map(|(search, _)| search.first_page(&pace)).collect();
        let poll =
            pace.storage.client.run(Operation::Read, |store, flock| store.any_due(flock, &queries));
        if !queries.is_empty() {
            // After an error each search asks for itself, so that one damaged row can't stop the others.
            let found = poll.await.unwrap_or_default();
            for (n, (search, mut woken)) in asked.into_iter().enumerate() {
                if found.get(n) == Some(&false) {
                    idle.push((search, Woken::default()));
                    continue;
                }
                let pace = pace.clone();
                passes.spawn(async move {
                    if pass(&pace, &search, &mut woken).await.is_some() {
                        woken.end_pass();
                    }
                    (search, woken)
                });
            }
        }
        sleep(POLL_EVERY).await;
    }
}

/// Wakes the birds that a search finds, page by page. A search for jobs that lack a slot ends early, once
/// enough birds wait in memory. Returns `None` if the store fails.
async fn pass(pace: &Pace, search: &Search, woken: &mut Woken) -> Option<()> {
    let Pace { plane, storage, .. } = pace;
    let id = SpeciesId::of(search.species);
    let mut query = search.first_page(pace);
    loop {
        query.slots = search.slots(pace);
        let seen = plane.hlc();
        let page = storage
            .client
            .run(Operation::Read, |store, flock| store.due(flock, &query))
            .await
            .ok()?;
        query.after = page.last().cloned();
        let is_last = page.len() < PAGE || plane.is_closed();
        for due in page {
            if !search.wants_more(pace) {
                return Some(());
            }
            if woken.may_wake(&due, plane.now()) {
                pace.wake(due.name, id, seen, search.interval()).await;
            }
        }
        if is_last {
            return Some(());
        }
    }
}

impl Woken {
    /// Whether to wake this bird now. If so, counts the attempt.
    fn may_wake(&mut self, WakeUp { at, name }: &WakeUp, now: Time) -> bool {
        let is_full = self.birds.len() >= MAX_REMEMBERED;
        let count = match self.birds.get_mut(name).filter(|it| it.due == *at) {
            Some(attempts) if now < attempts.next => {
                attempts.pass = self.pass;
                return false;
            }
            Some(attempts) => attempts.count.saturating_add(1),
            None if is_full => return true,
            None => 1,
        };
        let next = now + reminder_backoff(count).min(LAST_PAUSE);
        self.birds.insert(name.clone(), Attempts { due: *at, count, next, pass: self.pass });
        true
    }

    fn end_pass(&mut self) {
        self.birds.retain(|_, attempts| attempts.pass == self.pass);
        self.birds.shrink_to(PAGE);
        self.pass += 1;
    }
}

#[cfg(test)]
mod tests {
    use crate::durable::sleepers::due::*;

    #[test]
    fn a_bird_that_stays_due_is_woken_less_and_less_often_until_its_reminder_changes() {
        let mut woken = Woken::default();
        let name = BirdName::new("robin").expect("a name");
        let mut wakes = |at, second: u64| {
            let due = WakeUp { at, name: name.clone() };
            let wakes = woken.may_wake(&due, Time::from_micros(second * 1_000_000));
            woken.end_pass();
            wakes
        };
        let seconds: Vec<_> = (0..100).filter(|second| wakes(7, *second)).collect();
        assert_eq!(seconds, [0, 1, 3, 7, 15, 31, 61, 91]);
        assert!(wakes(8, 100));
    }
}
