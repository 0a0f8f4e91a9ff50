//! What a check has found.

use std::fmt;
use std::process::ExitCode;

use flock_proto::{BirdName, Shown};

use crate::base::collections::SortedMap;
use crate::base::error::amounts::Count;
use crate::ops::check::views::{ViewReport, ViewVerdict};

/// The most findings of one species and verdict. One more counts all others.
const MAX_FINDINGS: usize = 32;
const OTHERS: &str = "other values";

/// How many birds a finding names.
const MAX_NAMED: usize = 20;

const NEVER_CHECKED: &str = "\
    Never checked: keyed calls and their answers, rows of the inbox, rows of unchanged views, kept \
    copies, and the code of `hatch`.\n\
    Nor can the check see a method's new required argument, or a new variant in an answer. Both \
    fail the old build's calls. Make the argument an `Option`, and use the variant after the deploy.";

/// The result of a [check](super::Check). Its `Display` is a text for people.
///
/// No check covers keyed calls and their stored answers, rows of the inbox or of unchanged views, kept
/// copies, or what `hatch` does besides reading. Nor does it cover the calls between this build and
/// another, so it can't see that a method has a new required argument.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Report {
    /// Ordered by name. Skipped species are left out.
    pub species: Vec<SpeciesReport>,
    /// What becomes of the build's views.
    pub views: Vec<ViewReport>,
    /// What couldn't be checked of the store as a whole.
    pub gaps: Vec<String>,
}

/// What was found in the birds of one species.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SpeciesReport {
    /// The species' name in this build, or else in the store.
    pub name: String,
    /// The birds that were read. Stopped birds count, and so do deleted ones that have messages to deliver.
    pub birds: u64,
    /// Ordered by verdict. Beyond 32 of one verdict, a single finding counts the rest.
    pub findings: Vec<Finding>,
    birds_by_verdict: SortedMap<Verdict, u64>,
}

/// Stored values of one kind that have the same verdict.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Finding {
    /// What this build would do with them.
    pub verdict: Verdict,
    /// Which values, such as "the field `phone` of the state".
    pub what: String,
    /// How many there are.
    pub count: u64,
    /// The first bird that has one.
    pub bird: BirdName,
    /// The first 20 birds that have one.
    pub birds: Vec<BirdName>,
    /// The first bird's error, the remedy, or its state before and after the upgrade.
    /// It may quote stored data, and may be empty.
    pub why: String,
}

/// What a build would do with a stored value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Verdict {
    /// It can't read the value, or refuses it.
    Unreadable,
    /// It could drop or would ignore a field that isn't in [`DROPPED_FIELDS`](crate::Bird::DROPPED_FIELDS): in an
    /// element of a list, in an upgrade, in a bird's arguments, or in a reminder, a job or an outbox message.
    Dropped,
    /// The check doesn't know the value's type.
    Unchecked,
    /// It would drop a field on purpose.
    DroppedAsDeclared,
    /// It would upgrade the value.
    Upgraded,
    /// After an upgrade, [`downgrade`](crate::state::Versioned::downgrade) gives another value back, or none.
    Irreversible,
    /// The previous build can't read the value, or won't once this build has stored it.
    Stranded,
    /// Each reading gives another value, because a default or an upgrade uses randomness or the time.
    ///
    /// The check reads each such value twice, and a few samples again after a second. So it counts only these
    /// samples for a clock of seconds, and misses a coarser one, such as today's date. It doesn't read
    /// the keys of maps or checkpoints again. A state's upgrade without a `downgrade` may vary unless a view
    /// shows that, because the bird stores the result at once.
    Varying,
    /// It doesn't know a field of a state or an entry, and would leave it in the store.
    Kept,
}

impl Report {
    /// Returns how many birds have a value with this verdict.
    pub fn birds_with(&self, verdict: Verdict) -> u64 {
        self.species.iter().map(|species| species.birds_with(verdict)).sum()
    }

    /// Returns 2 if a value is [unreadable](Verdict::Unreadable), [dropped](Verdict::Dropped),
    /// [varying](Verdict::Varying) or [irreversible](Verdict::Irreversible), or a view is
    /// [refused](ViewVerdict::Refused). Else returns 3 if a value or a view is unchecked or the
    /// report has [gaps](Self::gaps), and else 0.
    pub fn exit_code(&self) -> ExitCode {
        self.outcome().0.into()
    }

    fn outcome(&self) -> (u8, &'static str) {
        let has = |verdict| self.birds_with(verdict) > 0;
        let has_view = |verdict| self.views.iter().any(|view| view.verdict == verdict);
        if has(Verdict::Unreadable) || has(Verdict::Dropped) {
            (2, "FAILED: this build can't read some stored values, or would drop them.")
        } else if has(Verdict::Varying) {
            (2, "FAILED: a default or an upgrade gives another value each time.")
        } else if has(Verdict::Irreversible) {
            (2, "FAILED: an upgrade and its way back don't agree.")
        } else if has_view(ViewVerdict::Refused) {
            (2, "FAILED: a view fails for a bird, or can't continue its stored version.")
        } else if has(Verdict::Unchecked)
            || has_view(ViewVerdict::Unchecked)
            || !self.gaps.is_empty()
        {
            (3, "INCOMPLETE: no fault was found, but not everything could be checked.")
        } else if has(Verdict::Stranded) {
            (0, "PASSED: this build reads all these values, but a rollback would strand birds.")
        } else if self
            .views
            .iter()
            .any(|view| view.verdict == ViewVerdict::Filled && view.birds > 0)
        {
            (
                0,
                "PASSED: this build reads all these values, but a view can't be queried until it is filled.",
            )
        } else if has(Verdict::Kept) {
            (
                0,
                "PASSED: this build reads all these values, and keeps the fields that it doesn't know.",
            )
        } else {
            (0, "PASSED: this build reads all these values.")
        }
    }
}

impl SpeciesReport {
    pub(super) fn new(name: String) -> Self {
        Self { name, birds: 0, findings: Vec::new(), birds_by_verdict: SortedMap::new() }
    }

    /// Returns how many birds have a value with this verdict.
    pub fn birds_with(&self, verdict: Verdict) -> u64 {
        self.birds_by_verdict.get(&verdict).copied().unwrap_or(0)
    }

    /// Whether a finding with this verdict names the bird.
    pub(super) fn names(&self, verdict: Verdict, bird: &BirdName) -> bool {
        self.findings.iter().any(|found| found.verdict == verdict && found.birds.contains(bird))
    }

    pub(super) fn count_bird(&mut self, verdict: Verdict) {
        *self.birds_by_verdict.entry(verdict).or_default() += 1;
    }

    pub(super) fn add(
        &mut self,
        verdict: Verdict,
        what: &str,
        bird: &BirdName,
        why: Box<dyn FnOnce() -> String + '_>,
    ) {
        let start = self.findings.partition_point(|finding| finding.verdict < verdict);
        let end = self.findings.partition_point(|finding| finding.verdict <= verdict);
        let alike = &mut self.findings[start..end];
        let is_full = alike.len() >= MAX_FINDINGS;
        match alike.iter_mut().find(|finding| finding.what == what || finding.what == OTHERS) {
            Some(finding) => {
                finding.count += 1;
                if finding.birds.len() < MAX_NAMED && finding.birds.last() != Some(bird) {
                    finding.birds.push(bird.clone());
                }
            }
            None => {
                let what = if is_full { OTHERS } else { what }.to_owned();
                let birds = vec![bird.clone()];
                let bird = bird.clone();
                self.findings
                    .insert(end, Finding { verdict, what, count: 1, bird, birds, why: why() });
            }
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.species.iter().try_for_each(|species| species.fmt(f))?;
        self.views.iter().try_for_each(|view| view.fmt(f))?;
        self.gaps.iter().try_for_each(|gap| writeln!(f, "unchecked: {}", Shown(gap)))?;
        writeln!(f, "{NEVER_CHECKED}")?;
        f.write_str(self.outcome().1)
    }
}

impl fmt::Display for SpeciesReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", Shown(&self.name), Count(self.birds, "bird"))?;
        for (verdict, birds) in &self.birds_by_verdict {
            write!(f, ", {birds} {verdict}")?;
        }
        writeln!(f)?;
        for Finding { verdict, what, count, bird, birds, why } in &self.findings {
            let (what, bird) = (Shown(what), Shown(bird.as_str()));
            writeln!(f, "  {verdict}: {what} ({count}, first in {bird})")?;
            if *verdict == Verdict::Stranded && birds.len() > 1 {
                let names = birds.iter().map(BirdName::as_str).collect::<Vec<_>>().join(", ");
                let more = if birds.len() == MAX_NAMED { ", …" } else { "" };
                writeln!(f, "    {}{more}", Shown(&names))?;
            }
            if !why.is_empty() {
                writeln!(f, "    {}", Shown(why))?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unreadable => "unreadable",
            Self::Dropped => "dropped",
            Self::Unchecked => "unchecked",
            Self::DroppedAsDeclared => "dropped as declared",
            Self::Upgraded => "upgraded",
            Self::Irreversible => "irreversible",
            Self::Stranded => "stranded by a rollback",
            Self::Varying => "varying",
            Self::Kept => "unknown but kept",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_few_and_count_everything() {
        let (mut report, bird) = (SpeciesReport::new("a".into()), BirdName::new("a-1").unwrap());
        for n in 0..1000 {
            report.add(Verdict::Upgraded, &(n % 100).to_string(), &bird, Box::new(String::new));
        }
        report.add(Verdict::Unreadable, "the row", &bird, Box::new(String::new));
        let counts: Vec<_> = report.findings.iter().map(|finding| finding.count).collect();
        assert_eq!(counts, [&[1][..], &[10; MAX_FINDINGS], &[680]].concat());
    }
}
