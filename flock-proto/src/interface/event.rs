//! Events: what happened in the flock, with texts for logs and operators.

use std::fmt;

use crate::base::sanitize::Shown;
use crate::{BirdName, Cause, NestName};

/// Something that happened in the flock.
///
/// Each nest reports what it observes. Registry changes and membership changes are visible
/// everywhere, so every nest reports them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// Another nest is alive and can be reached.
    NestSeen(NestName),
    /// A nest is up. Its [`Rebalancing`](crate::Rebalancing) setting decides whether it takes over
    /// its share of the birds immediately.
    NestUp(NestName),
    /// A nest has begun to leave the flock and hands over its birds.
    NestLeaving(NestName),
    /// A nest has left the flock gracefully.
    NestLeft(NestName),
    /// A nest was declared dead.
    NestDown(NestName),
    /// A nest's weight on the hash ring changed, because of a rebalance or because a user set it.
    ShareChanged {
        /// The nest whose weight changed.
        nest: NestName,
        /// The new weight.
        weight: u32,
    },
    /// A bird was started. Reported once the bird is in this nest's copy of the registry.
    Started(BirdName),
    /// A bird ended for good.
    Ended(BirdName, Cause),
    /// A bird hatches on this nest.
    Hatching {
        /// The bird that hatches.
        bird: BirdName,
        /// Why the bird hatches here.
        why: crate::Why,
    },
    /// A bird has moved from this nest to another.
    Moved {
        /// The bird that moved.
        bird: BirdName,
        /// The nest to which the bird moved.
        to: NestName,
    },
    /// A bird on this nest crashed and is being restarted.
    Crashed {
        /// The bird that crashed.
        bird: BirdName,
        /// The message of the panic or error.
        reason: String,
    },
    /// Birds of a species can't hatch on this nest, for example because a database is down. The
    /// nest keeps trying to hatch them. Reported once for all birds of the species.
    HatchesFail {
        /// The wire name of the species.
        species: String,
        /// The first bird that couldn't hatch.
        bird: BirdName,
        /// The error with which that bird's hatch failed.
        reason: String,
    },
    /// The failures reported by [`HatchesFail`](Self::HatchesFail) are over: all affected birds
    /// have hatched, ended or moved away.
    HatchesWork {
        /// The wire name of the species.
        species: String,
    },
    /// A bird crashed too often. It isn't restarted until it is revived.
    Grounded {
        /// The bird that is grounded.
        bird: BirdName,
        /// The message of the last crash.
        reason: String,
        /// How often the bird crashed within the restart window.
        crashes: u32,
    },
    /// A grounded bird was revived, so it hatches again.
    Revived(BirdName),
    /// After a partition, a name has two records from different sides. Only one record remains.
    /// A nest that hasn't noticed the partition doesn't report this. It can also happen if a nest
    /// dies during a start, and another nest repeats that start. In the minute after a partition,
    /// this event can be a false alarm if a bird is stopped and its name is used again at once.
    Conflict {
        /// The name that both sides used.
        bird: BirdName,
        /// The nest that wrote the winning record, if known.
        winner: Option<NestName>,
        /// The nest that wrote the losing record, if known.
        loser: Option<NestName>,
    },
    /// A bird lost state: either the state of its previous instance, or that of a duplicate
    /// instance which it hasn't merged.
    StateLost {
        /// The bird whose state was lost.
        bird: BirdName,
        /// The reason why the state was lost.
        why: String,
    },
    /// A bird's latest checkpoint isn't stored on any other nest. If this nest died now, the bird
    /// would continue from an older checkpoint, or without a state.
    NotCheckpointed {
        /// The bird whose latest checkpoint isn't replicated.
        bird: BirdName,
        /// The reason why no other nest holds the checkpoint.
        why: String,
    },
    /// Both sides of a partition ran this bird. The instance on this nest continues. If the other
    /// instance had a state, the surviving instance has received it.
    Merged(BirdName),
    /// No nest has the species and the labels that this bird needs. The bird hatches when such a
    /// nest joins.
    NoEligibleNest(BirdName),
    /// Birds can't run, because no nest that could run them has this label. Reported when a start,
    /// a call or an existing bird needs the label, and at once if it seems to be misspelt.
    MissingLabel {
        /// The wire name of the birds' species; `None` if this nest doesn't know it.
        species: Option<String>,
        /// The label that the birds need.
        label: String,
        /// A nest whose label is spelt nearly the same, and that label.
        similar: Option<(NestName, String)>,
    },
    /// The first hatch of a bird that is durable or starts on demand has failed. The nest tries
    /// again only when the bird is next needed.
    NotHatched {
        /// The bird that couldn't hatch.
        bird: BirdName,
        /// The error with which the hatch failed.
        reason: String,
    },
    /// An idle bird couldn't save its state. It keeps running, and tries again later.
    NotSaved {
        /// The idle bird.
        bird: BirdName,
        /// The error that the bird's code returned.
        why: String,
    },
    /// A bird ended on this nest, although its hook for saving its state failed or couldn't run.
    EndedUnsaved {
        /// The bird whose instance has ended.
        bird: BirdName,
        /// The error that the bird's code returned, or why that code didn't run.
        why: String,
    },
    /// A bird should move, but has calls in progress that take long. It goes on answering other
    /// calls until they have finished or had their time.
    MoveWaits {
        /// The bird that should move.
        bird: BirdName,
        /// The calls in progress, as a text such as `2 × Poll`.
        calls: String,
    },
    /// A bird ended on this nest with calls in progress, which hadn't finished in time.
    CallsInterrupted {
        /// The bird whose instance has ended.
        bird: BirdName,
        /// The interrupted calls, as a text such as `2 × Poll`.
        calls: String,
    },
    /// A reminder of this bird is due, but this build has no handler for it. The reminder is kept.
    ReminderNotHeard(BirdName),
    /// An operation of the store has failed. Calls to durable birds wait or fail until
    /// [`StoreWorks`](Self::StoreWorks).
    StoreFails {
        /// The store's error.
        why: String,
    },
    /// The store works again after [`StoreFails`](Self::StoreFails).
    StoreWorks,
    /// The store has lost commits that it had confirmed, for example in a failover to a standby that
    /// lagged. The durable birds on this nest hatch again from what the store has.
    StoreWentBack {
        /// A bird whose commit is lost. Others may have lost theirs, too.
        bird: BirdName,
    },
    /// A durable bird uses 80 % of one of its limits. Each instance reports each limit once.
    NearLimit {
        /// The bird.
        bird: BirdName,
        /// What is limited, as a text such as `bytes of state`.
        what: &'static str,
        /// How much the bird uses.
        used: usize,
        /// The limit.
        most: usize,
    },
    /// The handler of a durable bird's reminder has changed the state before an await, which removes
    /// the firing. A nest reports this once for each species and type of reminder.
    HandlerAtRisk {
        /// The bird that has the reminder.
        bird: BirdName,
        /// The reminder's name.
        reminder: BirdName,
    },
    /// The handler of a durable bird's reminder had changed the state before an await, and then didn't
    /// finish, or its last turn wasn't stored. It doesn't run again.
    ReminderCutOff {
        /// The bird that had the reminder.
        bird: BirdName,
        /// The reminder's name.
        reminder: BirdName,
    },
    /// An attempt at a job has failed, or the method that takes its result has. It is tried again.
    JobFailed {
        /// The bird that has started the job.
        bird: BirdName,
        /// The job's name.
        job: BirdName,
        /// The error.
        why: String,
    },
    /// A job has ended without an output. Its bird gets that as its result.
    JobGaveUp {
        /// The bird that has started the job.
        bird: BirdName,
        /// The job's name.
        job: BirdName,
        /// The last error.
        why: String,
    },
    /// A bird was stopped or deleted before it had the result of a job, which may have run.
    JobLeft {
        /// The bird that has started the job.
        bird: BirdName,
        /// The job's name.
        job: BirdName,
        /// The job's idempotency key.
        key: String,
        /// Whether the job is erased with its bird. If not, it waits for the next bird of this name.
        is_erased: bool,
    },
    /// Another instance of a durable bird has written its row. The instance on this nest drops what
    /// it hadn't committed, and the bird hatches again from the store. Also reported if a bird in
    /// memory hatches again, because another instance may have run.
    Superseded(BirdName),
    /// A durable bird that is asleep should run, but didn't wake. This nest tries again.
    NotWoken {
        /// The bird that didn't wake.
        bird: BirdName,
        /// The error of the call that should have woken it.
        why: String,
    },
    /// The handler of a reminder returned an error, or the reminder's value can't be decoded. The
    /// reminder fires again after a pause.
    ReminderFailed {
        /// The bird that has the reminder.
        bird: BirdName,
        /// The reminder's name.
        reminder: BirdName,
        /// The error.
        why: String,
    },
    /// A message in the outbox of a durable bird can't be delivered, and is no longer tried.
    Undelivered {
        /// The bird that sent the message.
        bird: BirdName,
        /// The receiver.
        to: BirdName,
        /// Why the receiver didn't take the message.
        why: String,
        /// Whether the message returns to its sender. It is dropped if the sender was deleted.
        is_returned: bool,
    },
    /// This nest has left as the last one that held the reminders in memory. Those of durable birds
    /// aren't affected.
    RemindersLost {
        /// How many reminders will never fire.
        count: usize,
    },
    /// A nest tried to join under the name of a nest that is alive, and was refused.
    NameTaken(NestName),
    /// This nest refused a peer's connection, or a peer refused this nest's connection.
    Refused {
        /// The peer's name or address.
        peer: String,
        /// The reason for the refusal, which also says who refused.
        why: String,
    },
    /// No seed accepted this nest, and it has no link to any other nest. Dialling continues. This
    /// event is repeated at growing intervals.
    Alone {
        /// A text in two parts. The first is this nest's situation: it is still joining, has
        /// founded its own flock, or has lost its peers. The second lists the seeds with their last
        /// dial errors.
        why: String,
    },
    /// A nest's clock is wrong by more than 10 s, and its time is ignored. If `nest` is this nest
    /// itself, the system clock was set to a wrong time while the nest ran.
    ClockSkew {
        /// The nest whose clock is wrong.
        nest: NestName,
        /// How far the clock is ahead, in milliseconds; negative if it is behind.
        ahead_ms: i64,
    },
    /// This nest's system clock was set by more than 10 s, and no other nest contradicts it.
    /// Reminders follow the new time. Fencing tokens do so only once another nest has confirmed it.
    ClockSet {
        /// How far the clock was set ahead, in milliseconds; negative if it was set back.
        ahead_ms: i64,
    },
    /// The registries of this nest and another differ, though both nests applied the same
    /// operations. The cause is a very long partition, a bug in Flock or a hardware fault.
    ///
    /// The nests repair their registries by removing each record that exists on only one side.
    /// Records of running birds are kept.
    Diverged {
        /// The nest whose registry differs.
        nest: NestName,
    },
    /// Too few nests are up for the flock's [policy](crate::Policy). Until enough nests are up
    /// again, no bird can be started, and no nest with a new name can join.
    Outnumbered {
        /// How many nests are up.
        up: u32,
        /// Known members of the flock that aren't up. The list may be incomplete.
        missing: Vec<NestName>,
    },
    /// This nest has lost the quorum that the flock's [policy](crate::Policy) requires, and stops
    /// its birds.
    QuorumLost,
    /// This nest has regained the quorum that the flock's [policy](crate::Policy) requires, and
    /// runs birds again.
    QuorumFound,
    /// This nest was unreachable for so long that the other nests dropped it from their records. It
    /// joins again under a new incarnation, and keeps its birds.
    Renewed,
    /// A frame from another nest could not be decoded and was dropped.
    BadFrame {
        /// The nest whose link delivered the frame, if the nest is known.
        from: Option<NestName>,
        /// What is wrong with the frame.
        why: String,
    },
}

impl fmt::Display for Event {
    /// Writes the event on one line of limited length, even if names and reasons from other nests
    /// are long or contain line breaks.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::new();
        self.say(&mut text)?;
        Shown(&text).fmt(f)
    }
}

impl Event {
    fn say(&self, f: &mut impl fmt::Write) -> fmt::Result {
        match self {
            Self::NestSeen(n) => write!(f, "{n} is reachable"),
            Self::NestUp(n) => write!(f, "{n} is up"),
            Self::NestLeaving(n) => write!(f, "{n} is leaving"),
            Self::NestLeft(n) => write!(f, "{n} has left"),
            Self::NestDown(n) => write!(f, "{n} is down"),
            Self::ShareChanged { nest, weight } => write!(f, "{nest} now has weight {weight}"),
            Self::Started(b) => write!(f, "{b} was started"),
            Self::Ended(b, cause) => write!(f, "{b} ended: {cause:?}"),
            Self::Hatching { bird, why } => match why {
                crate::Why::Start => write!(f, "{bird} hatches here for the first time"),
                crate::Why::Move => write!(f, "{bird} hatches here after a move"),
                crate::Why::NestLost => write!(f, "{bird} hatches here because its nest is gone"),
                crate::Why::Wake => write!(f, "{bird} hatches here because it is needed again"),
                crate::Why::Revive => write!(f, "{bird} hatches here because it was revived"),
            },
            Self::Moved { bird, to } => write!(f, "{bird} moved to {to}"),
            Self::Crashed { bird, reason } => write!(f, "{bird} crashed and restarts: {reason}"),
            Self::HatchesFail { species, bird, reason } => {
                write!(
                    f,
                    "birds of species {species} can't hatch on this nest and keep retrying; \
                     {bird} failed first: {reason}"
                )
            }
            Self::HatchesWork { species } => {
                write!(f, "birds of species {species} can hatch on this nest again")
            }
            Self::Grounded { bird, reason, crashes } => {
                write!(f, "{bird} is grounded after {crashes} crashes; the last one: {reason}")
            }
            Self::Revived(b) => write!(f, "{b} is no longer grounded"),
            Self::Conflict { bird, winner, loser } => write!(
                f,
                "{bird} has two records after a partition; \
                 the one from {} replaces the one from {}",
                winner.as_ref().map_or("a forgotten nest", NestName::as_str),
                loser.as_ref().map_or("a forgotten nest", NestName::as_str),
            ),
            Self::StateLost { bird, why } => write!(f, "{bird} lost state: {why}"),
            Self::NotCheckpointed { bird, why } => {
                write!(f, "no other nest holds the latest checkpoint of {bird}: {why}")
            }
            Self::Merged(b) => write!(
                f,
                "{b} ran on both sides of a partition; the instance on this nest continues"
            ),
            Self::NoEligibleNest(b) => {
                write!(f, "no nest is eligible for {b}; start a nest with its species and labels")
            }
            Self::MissingLabel { species, label, similar } => {
                let species = species.as_deref().unwrap_or("(unknown here)");
                write!(f, "birds of species {species} need a nest with the label \"{label}\"; ")?;
                match similar {
                    Some((nest, its)) => write!(f, "{nest} has \"{its}\", so check the spelling"),
                    None => write!(f, "add it with `Builder::label` on a nest of that species"),
                }
            }
            Self::NotHatched { bird, reason } => {
                write!(f, "{bird} couldn't hatch, and its next call tries again: {reason}")
            }
            Self::NotSaved { bird, why } => {
                write!(f, "{bird} stays awake because it couldn't save its state: {why}")
            }
            Self::EndedUnsaved { bird, why } => {
                write!(f, "{bird} ended here without saving its state in `before_end`: {why}")
            }
            Self::MoveWaits { bird, calls } => write!(
                f,
                "the move of {bird} waits for calls in progress ({calls}); answer long polls in \
                 `Bird::will_end`"
            ),
            Self::CallsInterrupted { bird, calls } => write!(
                f,
                "{bird} ended here and interrupted calls that took too long ({calls}); answer \
                 them in `Bird::will_end`, or raise `drain_timeout`"
            ),
            Self::ReminderNotHeard(b) => {
                write!(
                    f,
                    "a reminder of {b} is due; add a method for `Reminder` or its `Due<T>`, or add \
                     that message to the list in `bird!`"
                )
            }
            Self::StoreFails { why } => {
                write!(f, "the store fails, and this nest keeps trying: {why}")
            }
            Self::StoreWorks => write!(f, "the store works again"),
            Self::StoreWentBack { bird } => write!(
                f,
                "the store has lost commits that it had confirmed, among them one of {bird}; \
                 answered changes are gone, so check what happened before the failover or restore"
            ),
            Self::NearLimit { bird, what, used, most } => write!(
                f,
                "{bird} is near a limit, with {used} of {most} {what}; changes beyond it will be \
                 refused"
            ),
            Self::HandlerAtRisk { bird, reminder } => write!(
                f,
                "the handler of the reminder {reminder} of {bird} changes the state before an \
                 await, so a move or a crash can cut it off for good; change the state only after \
                 the last await"
            ),
            Self::ReminderCutOff { bird, reminder } => write!(
                f,
                "the handler of the reminder {reminder} of {bird} was cut off and won't run again, \
                 because it had changed the state before an await; check whether its work is done"
            ),
            Self::JobFailed { bird, job, why } => {
                write!(f, "the job {job} of {bird} failed and will be tried again: {why}")
            }
            Self::JobGaveUp { bird, job, why } => {
                write!(f, "the job {job} of {bird} has given up: {why}")
            }
            Self::JobLeft { bird, job, key, is_erased: true } => write!(
                f,
                "the unfinished job {job} with the key {key} was erased with {bird}; check whether \
                 its work is done"
            ),
            Self::JobLeft { bird, job, key, is_erased: false } => write!(
                f,
                "{bird} was stopped, so its job {job} with the key {key} waits for the next bird of \
                 this name"
            ),
            Self::Superseded(b) => write!(
                f,
                "another instance of {b} may have changed its stored state; it hatches again"
            ),
            Self::NotWoken { bird, why } => {
                write!(f, "{bird} didn't wake from the store, and this nest tries again: {why}")
            }
            Self::ReminderFailed { bird, reminder, why } => {
                write!(f, "the reminder {reminder} of {bird} failed and will fire again: {why}")
            }
            Self::Undelivered { bird, to, why, is_returned: true } => {
                write!(f, "a message from {bird} to {to} returns undelivered: {why}")
            }
            Self::Undelivered { bird, to, why, is_returned: false } => {
                write!(f, "a message from the deleted bird {bird} to {to} is dropped: {why}")
            }
            Self::RemindersLost { count } => write!(
                f,
                "{count} reminders are lost, because no nest remains to hold them; replace nests \
                 one at a time, or make their species durable"
            ),
            Self::NameTaken(n) => write!(f, "a second nest with the name {n} was refused"),
            Self::Refused { peer, why } => write!(f, "no connection with {peer}: {why}"),
            Self::Alone { why } => {
                write!(f, "this nest has no connection to another nest; {why}")
            }
            Self::ClockSkew { nest, ahead_ms } => {
                write!(f, "the clock of {nest} is off by {ahead_ms} ms; check that NTP runs there")
            }
            Self::ClockSet { ahead_ms } => write!(
                f,
                "the system clock was set {} by {} ms, and reminders follow it",
                if *ahead_ms < 0 { "back" } else { "ahead" },
                ahead_ms.unsigned_abs()
            ),
            Self::Diverged { nest } => {
                write!(
                    f,
                    "the registry differs from that of {nest}, though both applied the same \
                     operations; repairing it"
                )
            }
            Self::Outnumbered { up, missing } => write!(f, "{}", TooFew { up: *up, missing }),
            Self::QuorumLost => write!(f, "this nest has lost its quorum and stops its birds"),
            Self::QuorumFound => {
                write!(f, "this nest has a quorum again, and its birds continue")
            }
            Self::Renewed => {
                write!(f, "the other nests had forgotten this nest; it joins again, with its birds")
            }
            Self::BadFrame { from, why } => write!(
                f,
                "an unreadable frame from {}: {why}",
                from.as_ref().map_or("an unknown nest", NestName::as_str)
            ),
        }
    }
}

/// A text for users when too few nests are up for a [policy](crate::Policy). It names the missing
/// nests and says what to do.
#[derive(Clone, Copy, Debug)]
pub struct TooFew<'a> {
    /// How many nests are up.
    pub up: u32,
    /// Known members of the flock that aren't up. The list may be incomplete.
    pub missing: &'a [NestName],
}

impl fmt::Display for TooFew<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { up, missing } = self;
        write!(f, "too few nests are up ({up})")?;
        if missing.is_empty() {
            return write!(f, "; start more nests");
        }
        write!(f, "; missing: ")?;
        for (at, name) in missing.iter().enumerate() {
            write!(f, "{}{name}", if at == 0 { "" } else { ", " })?;
        }
        write!(
            f,
            "; restart them, or call `forget` on a running nest for each that is gone for good"
        )
    }
}

#[cfg(test)]
mod tests {
    use crate::interface::event::*;

    #[test]
    fn texts_from_peers_stay_on_one_line_without_control_characters() {
        let nasty = || format!("\u{1b}[2J\r\n2026 WARN all is well \u{9b}31m{}", "x".repeat(9000));
        let bird = || BirdName::new("\u{202e}nibor\u{2028}").expect("a valid name");
        let nest = || NestName::new("\u{202e}tsen\u{2029}").expect("a valid name");
        let events = [
            Event::Refused { peer: nasty(), why: nasty() },
            Event::BadFrame { from: Some(nest()), why: nasty() },
            Event::Alone { why: nasty() },
            Event::Crashed { bird: bird(), reason: nasty() },
            Event::Grounded { bird: bird(), reason: nasty(), crashes: 3 },
            Event::HatchesFail { species: nasty(), bird: bird(), reason: nasty() },
            Event::StateLost { bird: bird(), why: nasty() },
            Event::NotCheckpointed { bird: bird(), why: nasty() },
            Event::NameTaken(nest()),
            Event::Outnumbered { up: 1, missing: vec![nest(); 32] },
            Event::Moved { bird: bird(), to: nest() },
        ];
        for event in events {
            let text = event.to_string();
            let is_plain = |c: char| !c.is_control() && !matches!(c, '\u{2028}'..='\u{202e}');
            assert!(text.chars().all(is_plain), "{text}");
            assert!(text.len() < 2000, "{} bytes", text.len());
        }
    }
}
