//! How a bird begins and ends to expect a user.

use std::time::Duration;

use crate::base::error::RequestError;
use crate::durable::absence::expectation::{Expectation, Phase, reminder_name};
use crate::durable::absence::notices::{Absent, hears};
use crate::durable::format::time::micros;
use crate::durable::handle::EventTurns;
use crate::durable::reminders::remind::note_lack_of_room;
use crate::engine::bird::{Feed, Publishes};
use crate::engine::feeds::publisher::Publisher;

/// In a deploy, a browser's first three attempts to connect again take up to 3.5 s.
const SHORTEST: Duration = Duration::from_secs(5);

impl<B: Publishes> Feed<B> {
    /// Expects a user to be [present](crate::feeds::FollowRequest::present_as), until you call
    /// [`stop_expecting`](Self::stop_expecting) or the bird is stopped. This commits with the turn.
    ///
    /// Whenever the user has been away for `patience`, the bird gets [`Due<Absent>`](Absent). For a user who
    /// isn't there now, that time begins now. When an absent user is present again, the bird gets
    /// [`Due<Returned>`](crate::feeds::Returned), if it has a method for that.
    ///
    /// Each expected user takes one of the bird's 64 [reminders](crate::Stored::remind). So the methods take
    /// effect once, and are tried again after an `Err`, unless the user has come or gone since. Only operators
    /// see that reminder, as `flock.expected.USER`. If they drop it, the user is no longer expected.
    ///
    /// # Expecting a user again
    /// - With the same `patience`, a time that has begun goes on. With another, it begins anew.
    /// - For an absent user it begins anew, and the bird gets a further `Absent`. So that method can first
    ///   pause a game, and later end it.
    /// - In `hatch` and `started`, nothing changes.
    ///
    /// # When `Absent` comes later
    /// - A socket whose network fails silently stays present for up to 45 s.
    /// - If the bird's nest dies and no follower is left, the bird wakes within 30 s. The time begins then.
    /// - Those who were present before a move or a crash have at least 15 s to come back.
    /// - If the time ends while the bird can't be reached, or just after a restart, an outage of the store or the
    ///   end of a nest, the user gets another 15 s. That happens up to three times for one absence, or
    ///   for as long as the store fails.
    /// - A build without a method for `Absent`, as after a rollback, keeps the expectation as a failing
    ///   reminder. Once a build with the method is back, the next attempt comes within 10 minutes.
    ///
    /// While an expected user is present, the bird commits at least every 30 s.
    ///
    /// # Errors
    /// Nothing has changed after either of these:
    ///
    /// - [`BadExpectation`](RequestError::BadExpectation): the species isn't durable or lacks the method,
    ///   `patience` is below 5 s, or the name doesn't have 1 to 200 bytes without control characters.
    /// - [`TooManyReminders`](RequestError::TooManyReminders): the bird has no reminder left.
    pub fn expect(&mut self, user: &str, patience: Duration) -> Result<(), RequestError> {
        expect(&self.publisher, self.turns.as_ref(), user, patience)
    }

    /// Ends what [`expect`](Self::expect) has begun, if anything. After this turn, the bird hears no more of
    /// this user.
    pub fn stop_expecting(&mut self, user: &str) {
        self.turns.iter().for_each(|turns| stop_expecting(turns, user));
    }
}

fn expect(
    publisher: &Publisher,
    turns: Option<&EventTurns>,
    user: &str,
    patience: Duration,
) -> Result<(), RequestError> {
    let refuse = |why: &str| Err(RequestError::BadExpectation(why.into()));
    let Some(EventTurns(turns)) = turns else {
        return refuse("that needs a store; remove `in_memory` from `#[species]`");
    };
    if !publisher.species().is_some_and(hears::<Absent>) {
        return refuse("the species needs a method that takes `Due<Absent>`");
    }
    if patience < SHORTEST {
        return refuse("allow at least 5 s, which a browser may need to connect again in a deploy");
    }
    let Some(name) = reminder_name(user) else {
        return refuse("a user's name has 1 to 200 bytes, and no control characters");
    };
    let patience = micros(patience);
    let now = turns.gate().storage().clocks.system_time();
    publisher.alert_watcher();
    turns.gate().wake_task();
    let set = turns.change(|parts, turn| {
        let old = parts.reminders.upcoming(&name).as_ref().and_then(Expectation::of);
        let new = match old {
            None => Expectation::new(name.clone(), patience, now),
            Some(_) if turn.is_first => return Ok(()),
            Some(old) if old.patience == patience && matches!(old.phase, Phase::Missing { .. }) => {
                return Ok(());
            }
            Some(old) => old.with_patience(patience, now),
        };
        parts.reminders.put(turn, &name, Some(new.into_reminder()))
    });
    set.inspect_err(|_| note_lack_of_room(turns))
}

fn stop_expecting(EventTurns(turns): &EventTurns, user: &str) {
    if let Some(name) = reminder_name(user) {
        // Removing a reminder can't fail.
        let _ = turns.change(|parts, turn| parts.reminders.put(turn, &name, None));
    }
}
