//! New methods of the builder and the handle, the check, and the feature `testing`.

use std::fmt::{Debug, Display};
use std::process::ExitCode;
use std::time::Duration;

use flock_actix::check::{Check, Finding, Progress, Report, SpeciesReport, Verdict};
use flock_actix::store::{StoreError, StoreSource};
use flock_actix::{BirdName, BirdRef, Builder, Clock, Flock, Reminders, Request, RequestError};

use super::till::{Cents, Till, Total};
use crate::gives;

implement!(Clock, Finding, Report, SpeciesReport => Clone, Debug, Send, Sync);
implement!(Check => Debug, Send);
implement!(Progress<'_>, Verdict => Copy, Debug, Send, Sync);
implement!(Report, SpeciesReport, Verdict => Display);
implement!(Report => Default);
implement!(Verdict => Ord, std::hash::Hash);

fn builder(nest: Builder, source: StoreSource) -> Builder {
    let _: fn(Builder, Duration) -> Builder = Builder::keep_copies_for;
    let source: StoreSource = source.password_with(|| async { Ok(String::new()) });
    nest.allow_renames("till").allow_renames(String::new()).view::<Total>().store(source)
}

const fn at_compile_time(nest: Builder) -> Builder {
    nest.memory_bytes(1_usize)
}

fn handle(flock: &Flock, till: &BirdRef<Till>, reminders: &Reminders) {
    let _: fn(&Flock, &str) -> Request = Flock::erase;
    let _: fn(&Flock) -> Clock = Flock::clock;
    gives::<Result<Option<Cents>, RequestError>>(flock.stored_state::<Cents>(till));
    gives::<Result<usize, RequestError>>(flock.resume_outbox("from", "to", 1_u64));
    gives::<Result<(), RequestError>>(reminders.cancel_reminder("tea"));
}

fn check(nest: Builder) {
    let check: Check = (nest.check().state::<Till, Cents>())
        .state_with::<Till, u64>(2_u32, |old| old.decode())
        .map::<Till, u64, Cents>(Some("lines"))
        .skip("mailer")
        .skip(String::new())
        .on_progress(|&Progress { species, birds, entries, .. }| {
            let _: (&str, u64, u64) = (species, birds, entries);
        });
    gives::<Result<Report, StoreError>>(check.into_future());
}

fn reports(report: Report, species: SpeciesReport, finding: Finding) {
    let _: fn(&Report) -> ExitCode = Report::exit_code;
    let _: fn(&Report, Verdict) -> u64 = Report::birds_with;
    let _: fn(&SpeciesReport, Verdict) -> u64 = SpeciesReport::birds_with;
    let _: (Vec<SpeciesReport>, Vec<String>) = (report.species, report.gaps);
    let _: (String, u64, Vec<Finding>) = (species.name, species.birds, species.findings);
    let Finding { verdict, what, count, bird, why, .. } = finding;
    let _: (Verdict, String, u64, BirdName, String) = (verdict, what, count, bird, why);
    let _ = [
        Verdict::Unreadable,
        Verdict::Dropped,
        Verdict::Unchecked,
        Verdict::DroppedAsDeclared,
        Verdict::Upgraded,
    ];
}

#[cfg(feature = "testing")]
async fn testing(mut flock: flock_actix::testing::TestFlock) {
    use flock_actix::testing::{Advanced, MemoryStore, TestFlock};

    implement!(Advanced => Clone, Debug, Eq, Send, Sync);
    implement!(MemoryStore => flock_actix::store::views::ViewStore);
    const fn at_compile_time(flock: &mut TestFlock) {
        flock.settle_within(Duration::ZERO);
    }
    at_compile_time(&mut flock);
    let Advanced { overdue, .. } = flock.advance(Duration::ZERO).await;
    let _: Vec<String> = overdue;
}
