//! Logs which lines of the diaries the store has. Checks that a diary shows no others, and acts on no
//! others (I26).

use std::collections::BTreeMap;

use flock_actix::store::Write;

use super::with;
use crate::birds::diary::Line;

/// The lines of each diary, with the times of their commits.
type Lines = BTreeMap<u64, Vec<(u64, Line)>>;

#[derive(Default)]
pub(super) struct Commits {
    stored: Lines,
    /// What the store had before it last went back.
    former: Lines,
    /// How often the store has gone back.
    pub(super) failovers: u64,
    /// When the nests must have noticed the last failover.
    noticed_by: u64,
}

impl Commits {
    pub(super) fn lines(&self, diary: u64) -> impl Iterator<Item = Line> {
        lines_of(&self.stored, diary)
    }

    pub(super) const fn is_unnoticed(&self, now: u64) -> bool {
        now < self.noticed_by
    }

    /// Checks that a diary's stored lines begin with these. Returns `false` if they did so only until
    /// the store went back, and `may_be_lost` allows that.
    pub(super) fn check(
        &self,
        diary: u64,
        lines: &[Line],
        may_be_lost: bool,
    ) -> Result<bool, String> {
        let first_missing = |all| {
            let mut stored = lines_of(all, diary);
            lines.iter().find(|line| stored.next() != Some(**line))
        };
        match (first_missing(&self.stored), first_missing(&self.former)) {
            (None, _) => Ok(true),
            (_, None) if may_be_lost => Ok(false),
            (Some(line), None) => Err(format!("shows {line:?}, which the store has lost")),
            (Some(line), _) => Err(format!("shows {line:?}, which isn't committed in that place")),
        }
    }
}

fn lines_of(all: &Lines, diary: u64) -> impl Iterator<Item = Line> {
    all.get(&diary).into_iter().flatten().map(|(_, line)| *line)
}

/// Records a write that the store has accepted. A diary's new lines are the new entries of its map.
pub(crate) fn committed(write: &Write) {
    let name = write.row.name.as_str();
    let Some(diary) = name.strip_prefix("diary-").and_then(|id| id.parse().ok()) else { return };
    for (key, value) in &write.changes.entries {
        let place: usize = rmp_serde::from_slice(key).expect("a key is a number");
        let line =
            rmp_serde::from_slice(value.as_deref().unwrap_or_default()).expect("a value is a line");
        with(|ledger| {
            let lines = ledger.commits.stored.entry(diary).or_default();
            if place == lines.len() {
                lines.push((ledger.now, line));
            } else if lines.get(place).is_none_or(|(_, stored)| *stored != line) {
                ledger.fail("I26", format!("{line:?} of {name} doesn't build on the stored lines"));
            }
        });
    }
}

pub(crate) fn stored_reminder_fires(nest: &str, diary: u64, number: u64) {
    with(|ledger| {
        ledger.note(nest, format_args!("reminder {number} of diary-{diary} fires"));
        let has_cause = |all| {
            lines_of(all, diary).any(|line| matches!(line, Line::Planned(n, _) if n == number))
        };
        let commits = &ledger.commits;
        let is_excused = commits.is_unnoticed(ledger.now) && has_cause(&commits.former);
        if !has_cause(&commits.stored) && !is_excused {
            ledger
                .fail("I26", format!("reminder {number} of diary-{diary} fires, but isn't stored"));
        }
        ledger.diaries.note_firing(number, nest);
    });
}

/// Records that the store has lost the commits from the time `since` on.
pub(crate) fn store_goes_back(since: u64, noticed_by: u64) {
    with(|ledger| {
        let commits = &mut ledger.commits;
        (commits.former, commits.noticed_by) = (commits.stored.clone(), noticed_by);
        commits.failovers += 1;
        for (&diary, lines) in &mut commits.stored {
            for (_, line) in lines.extract_if(.., |(at, _)| *at >= since) {
                ledger.diaries.lose(diary, line);
                ledger.did.lost_changes += 1;
            }
        }
    });
}
