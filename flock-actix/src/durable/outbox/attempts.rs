//! Delivers the messages of an outbox to one receiver, and decides when to give one up.
//!
//! A message returns to its sender only after it was withdrawn, which means that the receiver has committed a receipt
//! which says that it will never handle the message. So no attempt can take effect afterwards, not even one by
//! another instance of the sender.
//!
//! The error of an attempt can't prove that a message hasn't arrived, because an earlier instance or a rival may have
//! sent it, too. After the withdrawal, one commit of the sender replaces the message by a reminder that delivers
//! `Undelivered`. Only then do later messages go to that receiver.
//!
//! A message that never gives up can outlast its receiver's receipt. Nobody then knows whether it has arrived, so it
//! is parked until an operator decides. That state isn't stored, because it follows from the message's age and the
//! missing receipt. To resume with message 6, an operator writes a receipt which says that number 5 is withdrawn.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flock_proto::{BirdName, Event, MessageId, SpeciesId};

use crate::base::error::CallError;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::CallInfo;
use crate::cluster::delivery::species::Species;
use crate::durable::calls::refusal::{self, Refusal};
use crate::durable::calls::terms::{CallMode, WRAPPED_CALL, Wrapped};
use crate::durable::deaths::{PAUSE_REASON, RunDecision};
use crate::durable::format::receipts::{OUTBOX_RECEIPT_LIFE, OutboxReceipt};
use crate::durable::format::time::micros;
use crate::durable::outbox::backlog::{STALLED_AFTER, Stall, StallReason};
use crate::durable::outbox::stored::{Batch, Failure, MarkerRange, OutboxMessage};
#[cfg(feature = "testing")]
use crate::durable::outbox::test_attempts::TestAttempt;
use crate::durable::retry::{compact, unreadable};
use crate::durable::storage::Storage;
use crate::durable::storage::gate::{BaseRow, Gate};
use crate::durable::storage::rollback_detector::Delivery;
use crate::durable::storage::version::Version;
use crate::durable::unique_values::stored::is_release;
use crate::engine::calls::ATTEMPTS_THAT_CRASH;
use crate::store::Changes;

/// How many messages are on their way to one receiver at a time.
pub(crate) const WINDOW: usize = 64;

/// A nest gives no message up for its age until it has run for this long. After an outage all messages
/// are old, and their receivers' nests may still be starting.
const WARM_UP: Duration = Duration::from_secs(60);

/// How often a withdrawal tries to write the row of a receiver that keeps changing.
const WRITES: usize = 3;

/// Whether the receiver has handled the message.
pub(crate) type Answer = Pin<Box<dyn Future<Output = Result<bool, Refusal>> + Send>>;

/// The way from one outbox to one receiver.
pub(crate) struct Route<'a> {
    pub(crate) plane: &'a Arc<DataPlane>,
    pub(crate) storage: &'a Arc<Storage>,
    pub(crate) from: &'a BirdName,
    pub(crate) outbox: u64,
    pub(crate) to: &'a BirdName,
}

/// What has become of some messages.
pub(crate) enum DeliveryOutcome {
    /// The messages up to the one with this number are delivered.
    Delivered(u64),
    /// The first message must return to its sender. No other may be sent until that is committed.
    GivenUp(Failure),
    /// The first message must be tried again.
    Failed(StallReason),
    /// Nothing was sent, because the messages may have killed a nest. Commit their crash markers first.
    Suspected(MarkerRange),
}

impl Route<'_> {
    /// Makes one attempt at the oldest messages to the receiver, which must be committed.
    pub(crate) async fn deliver(&self, batch: &Batch) -> DeliveryOutcome {
        #[cfg(feature = "testing")]
        let test = TestAttempt::begin(self);
        let Batch { first, others, .. } = batch;
        // After a second death, each message is sent alone, so that only the one that kills its process is paused.
        let goes_alone = first.crash_marker.is_some_and(|crash_marker| crash_marker.deaths > 1);
        let others = if goes_alone { &[] } else { &others[..] };
        let early = match self.storage.deaths.decide(first.sent_at, first.crash_marker) {
            RunDecision::Mark(crash_marker) => {
                let last = others.last().filter(|_| crash_marker.deaths == 1).unwrap_or(first);
                return DeliveryOutcome::Suspected(MarkerRange {
                    through: last.number,
                    crash_marker,
                });
            }
            RunDecision::Pause { .. } => {
                Some(DeliveryOutcome::Failed(StallReason::Error(PAUSE_REASON.into())))
            }
            RunDecision::Run => self.check_age(batch).await,
        };
        let outcome = match early {
            Some(outcome) => outcome,
            None => self.attempt(first, others).await.unwrap_or_else(|error| {
                #[cfg(feature = "testing")]
                test.on_error(&batch.first, &error);
                DeliveryOutcome::Failed(StallReason::Error(explain(&batch.first, &error)))
            }),
        };
        #[cfg(feature = "testing")]
        if matches!(outcome, DeliveryOutcome::Failed(StallReason::Parked)) {
            test.on_parked();
        }
        let Self { storage, from, to, .. } = *self;
        match &outcome {
            DeliveryOutcome::Failed(why) if self.is_older(&batch.first, STALLED_AFTER) => {
                storage.outboxes.note_stall(Stall {
                    from: from.clone(),
                    to: to.clone(),
                    messages: batch.waiting,
                    number: first.number,
                    sent_at: first.sent_at,
                    message: first.name.clone(),
                    why: why.clone(),
                    noted: storage.clocks.now(),
                });
            }
            _ => storage.outboxes.forget_stall(from, to),
        }
        outcome
    }

    /// Sends the oldest message independently of its sender's own attempts, which is as safe as a rival's repeat.
    /// Returns `false` if the message was withdrawn.
    pub(super) async fn send_again(&self, first: &OutboxMessage) -> bool {
        self.send(first, 0).await != Ok(false)
    }

    /// Whether the receiver's receipt for this message may have expired, so that a repeat could take effect twice.
    pub(super) fn may_be_forgotten(&self, message: &OutboxMessage) -> bool {
        // The release of a claim does no harm if it arrives twice.
        self.is_older(message, OUTBOX_RECEIPT_LIFE / 2) && !is_release(message)
    }

    /// Decides about a message whose receipt may have expired. Returns `None` if it can be sent.
    ///
    /// A receipt covers all earlier messages of its outbox, so giving up one message would also decide about others.
    /// Therefore, if any waiting message never gives up, only an operator may write the receipt.
    async fn check_age(
        &self,
        Batch { first, any_never_gives_up, .. }: &Batch,
    ) -> Option<DeliveryOutcome> {
        if !self.may_be_forgotten(first) {
            return None;
        }
        let why = "it is so old that its receiver may have forgotten it".into();
        let failure = Failure { why, may_have_arrived: true };
        Some(match self.receipt().await {
            // The receipt still exists and names an earlier message, so this one hasn't arrived.
            Some(receipt)
                if !receipt.is_withdrawn && (1..first.number).contains(&receipt.number) =>
            {
                return None;
            }
            _ if !any_never_gives_up => self.give_up(first, failure, false).await,
            None => DeliveryOutcome::Failed(StallReason::Error("its receipt can't be read".into())),
            Some(OutboxReceipt { number: 0, .. }) => DeliveryOutcome::Failed(StallReason::Parked),
            Some(receipt) if !receipt.was_handled(first.number)? && !first.never_gives_up => {
                DeliveryOutcome::GivenUp(failure)
            }
            Some(_) => DeliveryOutcome::Delivered(first.number),
        })
    }

    /// Fails with the error of the first message, if that must be tried again.
    async fn attempt(
        &self,
        first: &Arc<OutboxMessage>,
        others: &[Arc<OutboxMessage>],
    ) -> Result<DeliveryOutcome, Refusal> {
        // The first message names the one delivered before it. If the store has lost that delivery, the
        // receiver refuses this message, whose receipt would otherwise hide the loss.
        let detector = &self.storage.rollback_detector;
        let rollbacks = detector.rollbacks();
        let before = detector.last_delivered(self.outbox, self.to);
        let answer = self.send(first, before.unwrap_or(0));
        let messages = || [first].into_iter().chain(others);
        let others: Vec<_> = others
            .iter()
            .zip(messages())
            .map(|(message, before)| (message.number, self.send(message, before.number)))
            .collect();
        let mut answer = answer.await;
        let mut attempts = 1;
        if let Some(before) = before
            && answer == Err(CallError::Overloaded.into())
        {
            match self.receipt().await {
                Some(receipt) if receipt.number < before => {
                    detector.note_rollback(self.to, rollbacks);
                    return Ok(DeliveryOutcome::Failed(StallReason::Error(
                        "the store has lost commits".into(),
                    )));
                }
                // A message in between was withdrawn, or delivered by another nest.
                Some(receipt) if !receipt.allows(before) => answer = self.send(first, 0).await,
                _ => {}
            }
        }
        while answer == Err(CallError::Crashed.into())
            && attempts < ATTEMPTS_THAT_CRASH
            && !first.never_gives_up
        {
            answer = self.send(first, 0).await;
            attempts += 1;
        }
        let failure = |why: String| Failure { why, may_have_arrived: false };
        match answer {
            Ok(true) => {}
            // An operator has dropped it.
            Ok(false) if first.never_gives_up => {
                return Ok(DeliveryOutcome::Delivered(first.number));
            }
            Ok(false) => {
                return Ok(DeliveryOutcome::GivenUp(failure(
                    "an earlier attempt has failed for good".into(),
                )));
            }
            Err(error) if self.should_give_up(first, &error) => {
                let may_run = error != CallError::NoSuchBird.into();
                return Ok(self.give_up(first, failure(explain(first, &error)), may_run).await);
            }
            Err(error) => return Err(error),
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
            for message in
                messages().take_while(|message| message.number <= last).collect::<Vec<_>>()
            {
                let _ = self.send(message, 0).await;
            }
        }
        Ok(DeliveryOutcome::Delivered(last))
    }

    /// Notes that the message with this number has arrived, and returns the number.
    fn delivered(&self, number: u64) -> u64 {
        let to = self.to.clone();
        let outbox = self.outbox;
        let at = self.storage.clocks.now();
        self.storage.rollback_detector.note_delivery(Delivery { to, outbox, number, at });
        self.storage.client.counters.delivered_messages.fetch_add(1, Ordering::Relaxed);
        number
    }

    /// Reads the receiver's receipt for this outbox. `None` if that fails.
    pub(super) async fn receipt(&self) -> Option<OutboxReceipt> {
        let receipt =
            self.storage.reads.receipt(self.to, OutboxReceipt::key(self.outbox)).await.ok()?;
        OutboxReceipt::decode(receipt.as_ref()).ok()
    }

    /// Reports a message whose return, or loss, is committed.
    pub(crate) fn report(&self, message: &OutboxMessage, failure: Failure) {
        self.storage.client.counters.undelivered_messages.fetch_add(1, Ordering::Relaxed);
        let bird = self.from.clone();
        let to = self.to.clone();
        let is_returned = message.returns_as.is_some();
        self.storage.report(Event::Undelivered { bird, to, why: failure.why, is_returned });
    }

    fn send(&self, message: &OutboxMessage, after: u64) -> Answer {
        let mode = CallMode::Outbox { outbox: self.outbox, number: message.number, after };
        self.call(message, mode, &message.body)
    }

    /// Sends at once, so that messages leave in the order of these calls.
    fn call(&self, message: &OutboxMessage, mode: CallMode<'_>, payload: &[u8]) -> Answer {
        let wrapped = Wrapped { mode, message: MessageId::of(&message.name), payload };
        let plane = self.plane;
        let species = SpeciesId::of(&message.species);
        // The build that has stored the message may have had another wire name for its receiver.
        let had_this_name =
            |species: &&Species| species.also_stored_as.contains(&message.species.as_str());
        let renamed =
            plane.all_species().find(had_this_name).filter(|_| !plane.view().is_durable(species));
        let species = renamed.map_or(species, |species| SpeciesId::of(species.name));
        let info =
            CallInfo { made: plane.hlc(), ..CallInfo::new(plane.me(), species, WRAPPED_CALL) };
        let within = plane.settings.call_deadline;
        let read = |_: &Arc<DataPlane>, answer: &[u8]| Ok(refusal::read_answer(answer));
        let answer = plane.call_decoding(self.to.as_str(), info, &wrapped.write(), within, read);
        Box::pin(async move { answer.await? })
    }

    pub(super) fn is_older(&self, message: &OutboxMessage, age: Duration) -> bool {
        self.storage.clocks.system_time().saturating_sub(message.sent_at) >= micros(age)
    }

    fn should_give_up(&self, message: &OutboxMessage, refusal: &Refusal) -> bool {
        let Refusal::Failed(error) = refusal else { return !message.never_gives_up };
        let time_limit = self.plane.settings.deliver_within;
        let opened = self.storage.clocks.opened;
        match error {
            _ if message.never_gives_up => false,
            CallError::NoSuchBird
            | CallError::WrongSpecies { .. }
            | CallError::Crashed
            | CallError::NotEncodable(_) => true,
            // These say nothing about the receiver.
            CallError::NotStored { .. } | CallError::Leaving | CallError::Interrupted => false,
            // The others may be transient. For example, `NotHeard` ends when a rolling deploy is complete.
            _ => {
                self.is_older(message, time_limit)
                    && self.storage.clocks.now_after(opened).since(opened)
                        >= time_limit.min(WARM_UP)
            }
        }
    }

    async fn give_up(
        &self,
        message: &OutboxMessage,
        failure: Failure,
        may_run: bool,
    ) -> DeliveryOutcome {
        match self.withdraw(message, message.number, may_run).await {
            Some(true) => DeliveryOutcome::Delivered(self.delivered(message.number)),
            Some(false) => DeliveryOutcome::GivenUp(failure),
            None => DeliveryOutcome::Failed(StallReason::Error(failure.why)),
        }
    }

    /// Makes sure that the receiver of `message` handles none up to this number any more. Returns whether
    /// it has handled the one with this number, or `None` if that isn't settled.
    ///
    /// If the receiver `may_run`, it is asked to write the receipt itself, because a write from here
    /// would supersede its instance.
    pub(super) async fn withdraw(
        &self,
        message: &OutboxMessage,
        number: u64,
        may_run: bool,
    ) -> Option<bool> {
        let mode = CallMode::Withdrawal { outbox: self.outbox, number };
        let answer = if may_run { Some(self.call(message, mode, &[]).await) } else { None };
        match answer {
            Some(Ok(is_handled)) => Some(is_handled),
            // The receiver runs in a build in which it isn't durable, and so has no receipts to stop the message.
            Some(Err(Refusal::Failed(CallError::NotHeard))) => None,
            _ => self.withdraw_in_store(message, number).await,
        }
    }

    async fn withdraw_in_store(&self, message: &OutboxMessage, number: u64) -> Option<bool> {
        let key = OutboxReceipt::key(self.outbox);
        for _ in 0..WRITES {
            // In this order, so that the store refuses the write if the receipt has changed.
            let row = self.storage.reads.load(self.to).await.ok()?;
            if let Some(is_handled) = self.receipt().await?.was_handled(number) {
                return Some(is_handled);
            }
            let receipts =
                [(key.clone(), OutboxReceipt { number, is_withdrawn: true }.encode())].into();
            let version =
                Version::unchanged(row.as_ref()).after(Changes { receipts, ..Changes::default() });
            let species = row.as_ref().map_or(&message.species, |row| &row.species);
            let base = BaseRow::of(row.as_ref());
            let gate = Gate::new(self.storage.clone(), self.to.clone(), species.clone(), base);
            if gate.commit_alone(version).await.is_ok() {
                return Some(false);
            }
        }
        None
    }
}

/// Why an attempt at this message has failed, with the remedy if the receiver's build is the cause.
fn explain(message: &OutboxMessage, error: &Refusal) -> String {
    match error {
        Refusal::Failed(CallError::NotHeard) => {
            format!("{error}; if {:?} was renamed, add that as an `alias`", compact(&message.name))
        }
        Refusal::Failed(CallError::NotDecodable(why)) => {
            unreadable("the message", &message.name, why)
        }
        _ => error.to_string(),
    }
}
