//! The stored format of a bird: the `record` of its row. `docs/internals/formats.md` specifies it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::collections::SortedMap;
use crate::durable::deaths::CrashMarker;
use crate::durable::format::key_space::KeySpace;
use crate::durable::format::wake_at::WakeAt;
use crate::durable::jobs::stored::JobList;
use crate::durable::logs::stored::{Log, LogHead};
use crate::durable::outbox::stored::Outbox;
use crate::durable::reminders::stored::ReminderList;
use crate::durable::unique_values::stored::OwnedClaims;
use crate::engine::versions::state::State;
use crate::store::Status;

/// The greatest first byte of a record. A build refuses a greater one, because it would drop the
/// fields that it doesn't know when it writes the record back.
pub(crate) const FORMAT: u8 = WITH_CLAIMS;

/// The first format with maps and outboxes.
const WITH_MAPS: u8 = 2;

/// The first format with named maps, and with messages that never give up.
const WITH_NAMED_MAPS: u8 = 3;

/// The first format with jobs, and with cron schedules.
const WITH_JOBS: u8 = 4;

/// The first format with logs.
pub(crate) const WITH_LOGS: u8 = 6;

/// The first format with the claims that a bird owns.
const WITH_CLAIMS: u8 = 9;

/// All that the store keeps about a bird, apart from the columns of its row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    #[serde(rename = "birth")]
    pub(crate) creation_id: CreationId,
    /// The encoded arguments of `hatch`.
    pub(crate) args: Bytes,
    /// The nest labels that the start request asked for.
    pub(crate) labels: Vec<String>,
    pub(crate) reminders: ReminderList,
    /// `None` if the bird has never asked for its state.
    pub(crate) state: Option<State>,
    /// `None` if the bird has never sent an outbox message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) outbox: Option<Box<Outbox>>,
    /// Whether the entries in the store are this bird's map.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_map: bool,
    /// Whether the entries may belong to several maps.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_named_maps: bool,
    /// The logs that the bird has ever written, by their names.
    #[serde(default, skip_serializing_if = "SortedMap::is_empty")]
    pub(crate) logs: SortedMap<String, LogHead>,
    /// `None` while the bird has no job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) jobs: Option<Box<JobList>>,
    /// `None` while the bird owns no claim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) claims: Option<Box<OwnedClaims>>,
    /// A random number that changes whenever the bird's jobs do, when it takes a message from an outbox, and
    /// when a transaction changes it. A stored record may lack it, which only makes a restore more careful.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) effects: Option<u64>,
    /// The value of `effects` after the last transaction that has changed the bird. A stored record may lack it.
    /// A restore then still needs force, but can't name the transaction as the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) transaction: Option<u64>,
    /// Set before retrying a wake-up that may have crashed a nest. The first commit of the instance removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "suspicion")]
    pub(crate) crash_marker: Option<CrashMarker>,
}

/// Tells a bird from earlier and later birds of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CreationId {
    /// A start request with this idempotency key created the bird.
    Start(u64),
    /// A call created the bird on demand. The number is random.
    Call(u64),
}

impl Record {
    pub(crate) fn new(creation_id: CreationId, args: Bytes, labels: Vec<String>) -> Self {
        let reminders = ReminderList::default();
        Self {
            creation_id,
            args,
            labels,
            reminders,
            state: None,
            outbox: None,
            has_map: false,
            has_named_maps: false,
            logs: SortedMap::new(),
            jobs: None,
            claims: None,
            effects: None,
            transaction: None,
            crash_marker: None,
        }
    }

    /// What a stopped bird keeps.
    pub(crate) fn stopped(self) -> Self {
        let reminders = self.reminders.only_returns();
        let jobs = self.jobs.and_then(JobList::stopped);
        Self { args: Bytes::new(), reminders, jobs, ..self }
    }

    /// Call this before a deletion. The deletion marker's outbox then frees the bird's claims.
    pub(crate) fn release_claims(&mut self, now: i64) {
        if let Some(claims) = self.claims.take() {
            claims.release_through(&mut self.outbox, now);
        }
    }

    /// What the deletion marker of a deleted bird keeps: the outbox messages that haven't been delivered yet.
    pub(crate) fn deleted(self) -> Option<Self> {
        let outbox = self.outbox.filter(|outbox| !outbox.is_empty())?.without_sender();
        Some(Self { outbox: Some(outbox), ..Self::new(self.creation_id, Bytes::new(), Vec::new()) })
    }

    /// The record of a bird that is recreated from an export. It takes over the undelivered messages of its deletion
    /// marker, which is `marker`.
    #[cfg(feature = "http")]
    pub(crate) fn revived(&self, marker: Option<Self>) -> Self {
        let outbox = marker.and_then(|marker| marker.outbox);
        Self { outbox, reminders: self.reminders.without_returns(), jobs: None, ..self.clone() }
    }

    pub(crate) fn stored_logs(&self) -> impl Iterator<Item = Log> {
        self.logs.iter().filter_map(|(name, head)| {
            Some(Log { space: KeySpace::of_log(name).ok()?, head: head.clone() })
        })
    }

    pub(crate) fn stored_log(&self, space: &KeySpace) -> Option<Log> {
        let head = self.logs.get(space.name().filter(|_| space.is_log())?)?.clone();
        Some(Log { space: space.clone(), head })
    }

    pub(crate) fn wake_at(&self, status: Status, now: impl Fn() -> i64) -> Option<WakeAt> {
        let reminder = self.reminders.due_at().filter(|_| status == Status::Live);
        let outbox = self.outbox.as_ref().and_then(|outbox| outbox.due_at(now()));
        let time = reminder.into_iter().chain(outbox).min();
        let may_fail = self.reminders.has_failing();
        let other = time.map(|time| WakeAt { time, queue: None, may_fail });
        self.jobs.as_ref().map_or(other, |jobs| jobs.wake_at(status, other, now()))
    }

    pub(crate) fn encode(&self) -> Bytes {
        let state = self.state.as_ref().map_or(0, |state| state.value.len());
        let mut bytes = Vec::with_capacity(state + self.args.len() + 128);
        bytes.push(self.format());
        rmp_serde::encode::write_named(&mut bytes, self)
            .expect("a record has only numbers, texts and lists, and a `Vec` takes all bytes");
        bytes.into()
    }

    /// The lowest format that has all these fields, which keeps a record's bytes the same in every release.
    fn format(&self) -> u8 {
        match &self.outbox {
            _ if self.claims.is_some() => WITH_CLAIMS,
            _ if !self.logs.is_empty() => WITH_LOGS,
            _ if self.jobs.is_some() => WITH_JOBS,
            _ if self.reminders.all().iter().any(|reminder| reminder.cron.is_some()) => WITH_JOBS,
            _ if self.has_named_maps => WITH_NAMED_MAPS,
            Some(outbox) if outbox.messages().any(|message| message.never_gives_up) => {
                WITH_NAMED_MAPS
            }
            None if !self.has_map => 1,
            _ => WITH_MAPS,
        }
    }

    pub(crate) fn has_map(bytes: &[u8]) -> bool {
        bytes.first() >= Some(&WITH_MAPS) && Self::decode(bytes).is_ok_and(|record| record.has_map)
    }

    /// Decodes a record. The error says what to do.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let why = match bytes {
            [1..=FORMAT, rest @ ..] => match rmp_serde::from_slice(rest) {
                Ok(record) => return Ok(record),
                Err(error) => error.to_string(),
            },
            [format, ..] if *format > FORMAT => {
                return Err(format!(
                    "its row has format {format}, but this build reads only up to {FORMAT}; \
                     upgrade Flock on this nest"
                ));
            }
            _ => "it has no format".into(),
        };
        Err(format!(
            "its row is damaged ({why}); restore it from a backup, or call `Flock::delete`"
        ))
    }
}

#[cfg(test)]
mod tests {
    use crate::durable::format::record::*;

    fn record() -> Record {
        let state = Some(State { version: 3, value: Bytes::from_static(&[7]) });
        let args = Bytes::from_static(&[0xc0]);
        let labels = vec!["gpu".into()];
        Record { state, ..Record::new(CreationId::Start(9), args, labels) }
    }

    #[test]
    fn a_record_of_a_later_format_is_refused_by_name() {
        let mut bytes = record().encode().to_vec();
        assert_eq!(Record::decode(&bytes), Ok(record()));
        bytes[0] = FORMAT + 1;
        assert!(Record::decode(&bytes).is_err_and(|why| why.contains("has format 10")));
    }

    #[test]
    fn only_a_record_with_a_map_or_an_outbox_has_format_2() {
        let outbox = Some(Outbox::new(7));
        let records =
            [record(), Record { has_map: true, ..record() }, Record { outbox, ..record() }];
        assert_eq!(records.map(|record| record.encode()[0]), [1, 2, 2]);
    }

    #[test]
    fn a_record_that_is_cut_short_is_damaged() {
        let bytes = record().encode();
        for length in 0..bytes.len() {
            assert!(Record::decode(&bytes[..length]).is_err_and(|why| why.contains("damaged")));
        }
    }
}
