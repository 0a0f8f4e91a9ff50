//! Judges what one bird has stored.

use std::ops::Range;

use bytes::Bytes;
use flock_proto::BirdName;

use crate::check::reader::{Build, Reader, guarded};
use crate::check::report::{SpeciesReport, Verdict};
use crate::codec::{self, Loss};
use crate::collections::SortedSet;
use crate::durable::format::key_space::KeySpace;
use crate::durable::format::record::{Record, State};
use crate::durable::jobs::stored::{StoredJob, type_name};
use crate::durable::outbox::stored::OutboxMessage;
use crate::store::{LOG_KEYS, Row, Status};
use crate::versions::OldState;
use crate::versions::rollback::{Reading, Rollback};
use crate::versions::way_back::RoundTrip;

/// How much the report shows of a state before and after its upgrade.
const SAMPLE_BYTES: usize = 400;

pub(super) struct Examination<'a> {
    build: &'a Build,
    /// `None` if the build lacks the bird's species.
    reader: Option<&'a Reader>,
    bird: &'a BirdName,
    report: &'a mut SpeciesReport,
    /// Those for which the bird is counted already.
    verdicts: SortedSet<Verdict>,
}

impl<'a> Examination<'a> {
    pub(super) fn new(build: &'a Build, row: &'a Row, report: &'a mut SpeciesReport) -> Self {
        report.birds += 1;
        let reader = build.reader(&row.species);
        Self { build, reader, bird: &row.name, report, verdicts: SortedSet::new() }
    }

    /// Returns the keys of the bird's maps and logs, which must be read, too.
    pub(super) fn row(&mut self, row: &Row) -> Vec<Range<Bytes>> {
        let record = match Record::decode(&row.record) {
            Ok(record) => record,
            Err(why) => {
                self.note(Verdict::Unreadable, "the row", || why);
                return Vec::new();
            }
        };
        record.outbox.iter().flat_map(|it| it.messages()).for_each(|it| self.message(it));
        if row.status == Status::Deleted {
            return Vec::new();
        }
        let Some(reader) = self.reader else {
            self.note(Verdict::Unreadable, "the species", || no_species(&row.species));
            return Vec::new();
        };
        if row.status == Status::Live {
            self.arguments(reader, &record);
        }
        self.work(reader, &record);
        let maps = record.has_map.then(|| Bytes::new()..LOG_KEYS.into());
        let keys =
            maps.into_iter().chain(record.stored_logs().map(|it| it.keys(it.head.positions())));
        let keys = keys.collect();
        record.state.into_iter().for_each(|it| self.state(reader, it));
        keys
    }

    pub(super) fn entry(&mut self, key: &Bytes, value: &[u8]) {
        let Some(reader) = self.reader else { return };
        let (space, _) = KeySpace::split(key);
        let (part, kind) = if space.is_log() { ("item", "log") } else { ("entry", "map") };
        let what = format!("an {part} of {space}");
        let Some(read) = reader.read_entry(self.bird, key, value) else {
            return self.note(Verdict::Unchecked, &what, || {
                format!(
                    "no field that Flock knows has this {kind}. If it was renamed or removed, the bird \
                     won't see what it holds. If `hatch` opens it, name its types with `Check::{kind}`"
                )
            });
        };
        self.versioned(&what, codec::split_version(value).0, read);
    }

    fn state(&mut self, reader: &Reader, state: State) {
        let Some(read) = &reader.state else {
            let why = "no field that Flock knows has a state. If `hatch` asks for one, name its type \
                       with `Check::state`";
            return self.note(Verdict::Unchecked, "the state", || why.into());
        };
        let old = OldState::new(state.clone(), reader.decoder.clone());
        let loss = old.loss();
        let read =
            guarded(|| read(old, self.build.max_state_bytes).map_err(|why| format!("{why:#}")));
        if let Ok((_, Some(new))) = &read {
            let what = format!("the state, from version {} to {}", state.version, new.version);
            let show = |it: &State| reader.decoder.show(&it.value, SAMPLE_BYTES);
            self.note(Verdict::Upgraded, &what, || {
                format!("{} becomes {}", show(&state), show(new))
            });
        }
        read.iter().for_each(|(it, _)| self.rollback("the state", *it));
        self.settle("the state", read.map(|_| loss.take()));
    }

    fn arguments(&mut self, reader: &Reader, record: &Record) {
        if reader.has_id(self.bird, record) == Some(false) {
            let why = "no id of the species leads to it; give the species its old `prefix` and type of \
                       id, or if both names have birds, carry this one's `stored_state` over";
            self.note(Verdict::Unreadable, "the name", || why.into());
        }
        if let Some(read) = reader.read_args(self.bird, record) {
            let stored = codec::split_version(&record.args).0;
            self.versioned("the arguments", stored, read);
        }
    }

    fn work(&mut self, reader: &Reader, record: &Record) {
        // A build removes the declared schedules that it lacks.
        for reminder in record.reminders.all().iter().filter(|it| it.declared_by().is_none()) {
            let mut schedules = reader.handlers.all().filter_map(|it| it.schedule);
            let is_taken_over = schedules.any(|it| reminder.passes_to(it.method));
            if is_taken_over && self.bird.as_str() == reader.stored_as[0] {
                continue;
            }
            let message = reminder.value.as_ref().map_or("Reminder", |it| &it.message);
            let read = guarded(|| reader.read_reminder(reminder));
            self.settle(&format!("a reminder with {message}"), read);
        }
        for job in record.jobs.iter().flat_map(|it| &it.list) {
            let read = guarded(|| reader.read_job(job));
            self.settle(&format!("a job {}", type_name(&job.message)), read);
            self.checkpoint(reader, job);
        }
    }

    fn checkpoint(&mut self, reader: &Reader, job: &StoredJob) {
        let Some(bytes) = &job.checkpoint else { return };
        // A job of an unknown type is reported already.
        let Some(job_type) = reader.handlers.named(&job.message).and_then(|it| it.job) else {
            return;
        };
        let what = format!("the checkpoint of a job {}", type_name(&job.message));
        let read = guarded(|| job_type.checkpoint.try_read(&reader.decoder, bytes).transpose());
        match read.transpose() {
            Some(read) => self.settle(&what, read),
            None => self.note(Verdict::Unchecked, &what, || {
                "name its type in `impl Job`: `const CHECKPOINT: CheckpointType = \
                 CheckpointType::of::<T>();`"
                    .into()
            }),
        }
    }

    fn message(&mut self, message: &OutboxMessage) {
        let what = format!("a message {} to {}", message.name, message.species);
        match self.build.reader(&message.species) {
            _ if self.build.skips(&message.species) => {}
            Some(to) => self.settle(&what, guarded(|| to.read_message(message))),
            None => self.note(Verdict::Unchecked, &what, || no_species(&message.species)),
        }
    }

    fn versioned(&mut self, what: &str, stored: u32, read: Result<Reading, String>) {
        if let Ok(Reading { version, rollback, .. }) = &read {
            if *version != stored {
                let what = format!("{what}, from version {stored} to {version}");
                self.note(Verdict::Upgraded, &what, String::new);
            }
            self.rollback(what, *rollback);
        }
        self.settle(what, read.map(|it| it.loss));
    }

    fn rollback(&mut self, what: &str, rollback: Rollback) {
        let (verdict, detail, why) = match rollback {
            Rollback::Harmless => return,
            Rollback::Stranded => (
                Verdict::Stranded,
                "doesn't fit the previous version",
                "the previous build can't run these birds; change their values, or roll forward",
            ),
            Rollback::OneWay => (
                Verdict::Stranded,
                "has no `downgrade`",
                "a build with the older version can't run a bird that has stored the new one; write \
                 `downgrade`, unless you no longer need that rollback",
            ),
            Rollback::Faulty(RoundTrip::NoWayBack) => (
                Verdict::Irreversible,
                "has no way back",
                "`downgrade` must return a value of which `upgrade` makes the same again",
            ),
            Rollback::Faulty(_) => (
                Verdict::Irreversible,
                "comes back changed",
                "`downgrade` doesn't give back what was stored, so it or `upgrade` loses something",
            ),
        };
        self.note(verdict, &format!("{what}, which {detail}"), || why.into());
    }

    fn settle(&mut self, what: &str, read: Result<Loss, String>) {
        let loss = match read {
            Ok(loss) => loss,
            Err(why) => return self.note(Verdict::Unreadable, what, || why),
        };
        for field in &loss.fields {
            self.note(Verdict::Dropped, &format!("the field `{field}` of {what}"), || {
                format!("keep the field, or add {field:?} to the species' `DROPPED_FIELDS`. In a rollback, \
                     go on if you can do without the field's values")
            });
        }
        if loss.has_declared {
            self.note(Verdict::DroppedAsDeclared, &format!("a field of {what}"), String::new);
        }
    }

    fn note(&mut self, verdict: Verdict, what: &str, why: impl FnOnce() -> String) {
        if self.verdicts.insert(verdict) {
            self.report.count_bird(verdict);
        }
        self.report.add(verdict, what, self.bird, Box::new(why));
    }
}

fn no_species(name: &str) -> String {
    format!(
        "no durable species of this build is stored as {name:?}. If one was renamed, add \
         `formerly = {name:?}`, after any other. If another program runs it, use `Check::skip`"
    )
}
