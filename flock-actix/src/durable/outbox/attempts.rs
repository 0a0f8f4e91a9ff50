//! Delivers the letters of an outbox to one receiver, and decides when to give one up.
//!
//! A letter returns to its sender only after it was *withdrawn*: the receiver has committed a receipt
//! which says that it will never handle the letter. So no attempt can take effect afterwards, not even
//! one by another instance of the sender.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flock_proto::{BirdName, Event, MessageId, SpeciesId};

use crate::delivery::DataPlane;
use crate::delivery::envelope::CallInfo;
use crate::durable::calls::terms::{TERMS, Terms, Wrapped};
use crate::durable::gate::{Base, Gate};
use crate::durable::history::Delivery;
use crate::durable::outbox::{Failure, Letter};
use crate::durable::receipts::{MARK_LIFE, Mark};
use crate::durable::reminders::micros;
use crate::durable::storage::Storage;
use crate::durable::version::Version;
use crate::error::CallError;
use crate::store::Changes;

/// How many letters are on their way to one receiver at a time.
pub(crate) const WINDOW: usize = 64;

/// How often a message is sent whose handler panics.
pub(crate) const ATTEMPTS_THAT_CRASH: u32 = 3;

/// A nest gives no letter up for its age until it has run for this long. After an outage all letters
/// are old, and their receivers' nests may still be starting.
const WARM_UP: Duration = Duration::from_secs(60);

/// How often a withdrawal tries to write the row of a receiver that keeps changing.
const WRITES: usize = 3;

/// The way from one outbox to one receiver.
pub(crate) struct Courier<'a> {
    pub(crate) plane: &'a Arc<DataPlane>,
    pub(crate) storage: &'a Arc<Storage>,
    pub(crate) outbox: u64,
    pub(crate) to: &'a BirdName,
}

/// What has become of some letters.
pub(crate) enum Round {
    /// The letters up to the one with this number are delivered.
    Delivered(u64),
    /// The first letter must return to its sender. No other may be sent until that is committed.
    GivenUp(Failure),
    /// The first letter must be tried again.
    Failed,
}

impl Courier<'_> {
    /// Makes one attempt at the oldest letters to the receiver, which must be committed.
    pub(crate) async fn deliver(&self, letters: &[Arc<Letter>]) -> Round {
        let Some((first, others)) = letters.split_first() else { return Round::Failed };
        if self.is_older(first, MARK_LIFE / 2) {
            let why = "it is so old that its receiver may have forgotten it".into();
            return self.give_up(first, Failure { why, may_have_arrived: true }, false).await;
        }
        // The first letter names the one delivered before it. If the store has lost that delivery, the
        // receiver refuses this letter, whose receipt would otherwise hide the loss.
        let (history, rollbacks) = (&self.storage.history, self.storage.history.rollbacks());
        let before = history.last_delivered(self.storage, self.outbox, self.to);
        let answer = self.send(first, before.unwrap_or(0));
        let others: Vec<_> = others
            .iter()
            .zip(letters)
            .map(|(it, before)| (it.number, self.send(it, before.number)))
            .collect();
        let (mut answer, mut attempts) = (answer.await, 1);
        if let (Err(CallError::Overloaded), Some(before)) = (&answer, before) {
            match self.mark().await {
                Some(mark) if mark.number < before => {
                    history.note_rollback(self.storage, self.to, rollbacks);
                    return Round::Failed;
                }
                // A letter in between was withdrawn, or delivered by another nest.
                Some(mark) if !mark.allows(before) => answer = self.send(first, 0).await,
                _ => {}
            }
        }
        while answer == Err(CallError::Crashed) && attempts < ATTEMPTS_THAT_CRASH {
            (answer, attempts) = (self.send(first, 0).await, attempts + 1);
        }
        let failure = |why: String| Failure { why, may_have_arrived: false };
        match answer {
            Ok(true) => {}
            Ok(false) => {
                return Round::GivenUp(failure("an earlier attempt has failed for good".into()));
            }
            Err(error) if self.is_hopeless(first, &error) => {
                let may_run = error != CallError::NoSuchBird;
                return self.give_up(first, failure(error.to_string()), may_run).await;
            }
            Err(_) => return Round::Failed,
        }
        let mut last = self.delivered(first.number);
        for (number, answer) in others {
            if answer.await != Ok(true) {
                break;
            }
            last = self.delivered(number);
        }
        #[cfg(feature = "testing")]
        if self.plane.settings.delivers_twice.load(Ordering::Relaxed) {
            for letter in letters.iter().take_while(|it| it.number <= last) {
                let _ = self.send(letter, 0).await;
            }
        }
        Round::Delivered(last)
    }

    /// Notes that the letter with this number has arrived, and returns the number.
    fn delivered(&self, number: u64) -> u64 {
        let (to, outbox, at) = (self.to.clone(), self.outbox, self.storage.now());
        self.storage.history.note_delivery(Delivery { to, outbox, number, at });
        self.storage.counters.delivered_letters.fetch_add(1, Ordering::Relaxed);
        number
    }

    /// Reads the receiver's receipt for this outbox. `None` if that fails.
    async fn mark(&self) -> Option<Mark> {
        let receipt = self.storage.receipt(self.to, Mark::key(self.outbox)).await.ok()?;
        Mark::decode(receipt.as_ref()).ok()
    }

    /// Reports a letter whose return, or loss, is committed.
    pub(crate) fn report(&self, sender: &BirdName, letter: &Letter, failure: Failure) {
        self.storage.counters.undelivered_letters.fetch_add(1, Ordering::Relaxed);
        let (bird, to, is_returned) =
            (sender.clone(), self.to.clone(), letter.returns_as.is_some());
        self.storage.report(Event::Undelivered { bird, to, why: failure.why, is_returned });
    }

    fn send(
        &self,
        letter: &Letter,
        after: u64,
    ) -> impl Future<Output = Result<bool, CallError>> + use<> {
        let terms = Terms::Letter { outbox: self.outbox, number: letter.number, after };
        self.call(letter, terms, &letter.body)
    }

    fn call(
        &self,
        letter: &Letter,
        terms: Terms<'_>,
        payload: &[u8],
    ) -> impl Future<Output = Result<bool, CallError>> + use<> {
        let body = Wrapped { terms, message: MessageId::of(&letter.message), payload }.write();
        let info = CallInfo::new(self.plane.me(), SpeciesId::of(&letter.species), TERMS);
        let (info, within) =
            (CallInfo { made: self.plane.hlc(), ..info }, self.plane.settings.call_deadline);
        self.plane.call_encoded(self.to.as_str(), info, &body, within)
    }

    fn is_older(&self, letter: &Letter, age: Duration) -> bool {
        self.storage.system_time().saturating_sub(letter.sent_at) >= micros(age)
    }

    fn is_hopeless(&self, letter: &Letter, error: &CallError) -> bool {
        let patience = self.plane.settings.deliver_within;
        match error {
            CallError::NoSuchBird
            | CallError::WrongSpecies { .. }
            | CallError::Crashed
            | CallError::NotEncodable(_) => true,
            // These say nothing about the receiver.
            CallError::NotStored { .. } | CallError::Leaving | CallError::Interrupted => false,
            // The others may pass. For example, a rolling deploy ends `NotHeard`.
            _ => {
                self.is_older(letter, patience)
                    && self.storage.now().since(self.storage.opened) >= patience.min(WARM_UP)
            }
        }
    }

    /// Withdraws a letter. If the receiver `may_run`, it is asked to write the receipt itself, because
    /// a write from here would supersede its instance.
    async fn give_up(&self, letter: &Letter, failure: Failure, may_run: bool) -> Round {
        let terms = Terms::Withdrawal { outbox: self.outbox, number: letter.number };
        let answer = if may_run { Some(self.call(letter, terms, &[]).await) } else { None };
        let is_handled = match answer {
            Some(Ok(is_handled)) => Some(is_handled),
            // The receiver runs on a nest of an older version, and may not be durable there.
            Some(Err(CallError::NotHeard)) => None,
            _ => self.withdraw_in_store(letter).await,
        };
        match is_handled {
            Some(true) => Round::Delivered(self.delivered(letter.number)),
            Some(false) => Round::GivenUp(failure),
            None => Round::Failed,
        }
    }

    /// Returns whether the receiver has handled the letter, or `None` if that isn't settled.
    async fn withdraw_in_store(&self, letter: &Letter) -> Option<bool> {
        let (key, number) = (Mark::key(self.outbox), letter.number);
        for _ in 0..WRITES {
            // In this order, so that the store refuses the write if the receipt has changed.
            let row = self.storage.load(self.to).await.ok()?;
            if let Some(is_handled) = self.mark().await?.fate_of(number) {
                return Some(is_handled);
            }
            let receipts = [(key.clone(), Mark { number, is_withdrawn: true }.encode())].into();
            let version =
                Version::unchanged(row.as_ref()).after(Changes { receipts, ..Changes::default() });
            let species = row.as_ref().map_or(&letter.species, |row| &row.species);
            let base = Base::of(row.as_ref());
            let gate = Gate::new(self.storage.clone(), self.to.clone(), species.clone(), base);
            if gate.commit_alone(version).await.is_ok() {
                return Some(false);
            }
        }
        None
    }
}
