//! The file in which all processes note the messages that they handle, and its check.
//!
//! Each note is one write to a file that is open for appending. So the notes are in the order of handling, also across
//! processes, and they outlast a kill.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::fleet::{BUSY_DEVICES, Report, Way};

/// Identifies a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Mark {
    /// The number of the sender's process.
    pub sender: u32,
    /// How it was sent.
    pub way: Way,
    /// How many that sender has sent in that way before.
    pub number: u32,
    /// The device to which it was sent. For a group, the member that has got it.
    pub device: u32,
}

/// The writing end.
#[derive(Debug)]
pub(super) struct Tally(File);

impl Tally {
    pub(super) fn open(path: &Path) -> Result<Self> {
        Ok(Self(File::options().append(true).create(true).open(path)?))
    }

    pub(super) fn note(&self, mark: Mark) {
        let note = rmp_serde::to_vec(&mark).expect("a mark can be encoded");
        (&self.0).write_all(&note).expect("the tally can be written");
    }
}

/// The notes so far. A note that is just being written is left out.
pub fn read(path: &Path) -> Result<Vec<Mark>> {
    let bytes = fs::read(path)?;
    let mut rest = &bytes[..];
    Ok(std::iter::from_fn(|| rmp_serde::from_read(&mut rest).ok()).collect())
}

/// What went wrong, for each way.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// Messages that no handler got, although their sender saw no error.
    pub lost: BTreeMap<Way, u64>,
    /// Messages that a handler got again.
    pub doubled: BTreeMap<Way, u64>,
    /// Messages that a device got after a later one of the same sender and way.
    pub late: BTreeMap<Way, u64>,
}

/// Compares the notes with what the senders report. A sender's number is its place in `reports`.
pub fn check(marks: &[Mark], reports: &[Report]) -> Faults {
    let mut faults = Faults::default();
    let (mut seen, mut latest) = (HashSet::new(), HashMap::new());
    for &Mark { sender, way, number, device } in marks {
        let copy = if way == Way::Broadcast { device } else { 0 };
        let latest = latest.entry((sender, way, device)).or_insert(number);
        if !seen.insert((sender, way, number, copy)) {
            *faults.doubled.entry(way).or_default() += 1;
        } else if number < *latest && !matches!(way, Way::CallOne | Way::Deferred) {
            *faults.late.entry(way).or_default() += 1;
        }
        *latest = number.max(*latest);
    }
    for (sender, report) in (0..).zip(reports) {
        seen.extend(report.failed.iter().map(|&(way, number, _)| (sender, way, number, 0)));
        for &(way, count) in &report.sent {
            let copies = if way == Way::Broadcast { BUSY_DEVICES } else { 1 };
            let all = (0..count)
                .flat_map(|number| (0..copies).map(move |copy| (sender, way, number, copy)));
            let lost = all.filter(|message| !seen.contains(message)).count() as u64;
            if lost > 0 {
                *faults.lost.entry(way).or_default() += lost;
            }
        }
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_doubled_and_late_messages_are_found_and_failed_calls_are_not_lost() {
        let mark = |number| Mark { sender: 0, way: Way::Call, number, device: 7 };
        let failed = vec![(Way::Call, 4, "TimedOut".into())];
        let reports = [Report { sent: vec![(Way::Call, 5)], failed, ..Report::default() }];
        assert_eq!(check(&[0, 1, 2, 3].map(mark), &reports), Faults::default());
        let one = || BTreeMap::from([(Way::Call, 1)]);
        let expected = Faults { lost: one(), doubled: one(), late: one() };
        assert_eq!(check(&[0, 3, 1, 3].map(mark), &reports), expected);
    }
}
