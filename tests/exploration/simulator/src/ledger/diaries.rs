//! Logs what durable birds answer. Checks that all answers of a bird show one history (I23), and
//! that keyed calls, letters and reminders take effect once (I24, L10).

use std::collections::{BTreeMap, BTreeSet};

use flock_actix::calls::CallError;

use super::{Ledger, with};
use crate::birds::diary::Line;

#[derive(Default)]
pub(super) struct Diaries {
    /// The longest answer of each diary, by its id.
    histories: BTreeMap<u64, Vec<Line>>,
    /// The lines that a handler has written, whether or not they were committed.
    written: BTreeSet<Line>,
    /// The lines whose callers were told that they aren't stored.
    refused: BTreeSet<Line>,
    /// The lines whose calls were answered.
    answered: BTreeSet<Line>,
    /// For each diary, until when a stop may remove its reminders.
    stops: BTreeMap<u64, u64>,
    /// When each line was first asked for.
    asked: BTreeMap<Line, u64>,
    /// The nests whose clocks are an hour ahead.
    wrong_clocks: BTreeSet<String>,
    /// The reminders that such a nest has fired. A retry follows its clock, and so comes after the scenario.
    fired_by_wrong_clock: BTreeSet<u64>,
    /// The letters whose senders' commits the store has lost. They may have been on their way.
    lost_letters: BTreeSet<u64>,
    /// Whether a nest that the flock doesn't know of may have changed the diaries.
    has_stranger: bool,
}

/// What was true when a call began.
#[derive(Clone, Copy)]
pub(crate) struct Begun {
    /// How many lines the answer must have at least.
    known: usize,
    failovers: u64,
    may_see_lost_lines: bool,
}

/// A call to a diary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiaryCall {
    pub(crate) diary: u64,
    /// `None` for a read.
    pub(crate) line: Option<Line>,
    /// Whether a write has a key, or a read is fresh.
    pub(crate) is_keyed_or_fresh: bool,
}

/// Records that a call is made.
pub(crate) fn diary_call_begins(number: u64, diary_call: DiaryCall) -> Begun {
    with(|ledger| {
        ledger.note("", format_args!("#{number} is {diary_call:?}"));
        let Diaries { histories, asked, has_stranger, .. } = &mut ledger.diaries;
        diary_call.line.into_iter().for_each(|line| _ = asked.entry(line).or_insert(ledger.now));
        let is_from_memory = diary_call.line.is_none() && !diary_call.is_keyed_or_fresh;
        let history =
            histories.get(&diary_call.diary).filter(|_| !(is_from_memory && *has_stranger));
        Begun {
            known: history.map_or(0, Vec::len),
            failovers: ledger.commits.failovers,
            may_see_lost_lines: is_from_memory && ledger.commits.is_unnoticed(ledger.now),
        }
    })
}

pub(crate) fn set_stranger(has_stranger: bool) {
    with(|ledger| ledger.diaries.has_stranger = has_stranger);
}

pub(crate) fn set_wrong_clock(nest: &str, is_wrong: bool) {
    with(|ledger| {
        if is_wrong {
            ledger.diaries.wrong_clocks.insert(nest.into())
        } else {
            ledger.diaries.wrong_clocks.remove(nest)
        }
    });
}

pub(crate) fn line_written(life: u64, line: Line) {
    with(|ledger| {
        ledger.note("", format_args!("instance {life} writes {line:?}"));
        ledger.diaries.written.insert(line);
    });
}

/// Records a request to stop a diary, which may remove its reminders until this time.
pub(crate) fn diary_may_stop(diary: u64, until: u64) {
    with(|ledger| ledger.diaries.stops.insert(diary, until));
}

/// Checks the result of a call.
pub(crate) fn diary_call_ends(
    number: u64,
    diary_call: DiaryCall,
    begun: Begun,
    outcome: Result<&[Line], &CallError>,
) {
    with(|ledger| {
        let checked = match outcome {
            Ok(lines) => ledger.take_answer(diary_call, begun, lines),
            Err(error) => ledger.diaries.take_error(diary_call, error),
        };
        if let Err((invariant, what)) = checked {
            ledger.fail(invariant, format!("#{number} to diary-{}: {what}", diary_call.diary));
        }
    });
}

type Checked = Result<(), (&'static str, String)>;

impl Ledger {
    fn take_answer(&mut self, diary_call: DiaryCall, begun: Begun, lines: &[Line]) -> Checked {
        let spans_failover = begun.failovers < self.commits.failovers;
        let may_be_lost = spans_failover || begun.may_see_lost_lines;
        if !self
            .commits
            .check(diary_call.diary, lines, may_be_lost)
            .map_err(|what| ("I26", what))?
        {
            return Ok(());
        }
        let known = if spans_failover { 0 } else { begun.known };
        self.diaries.extend(diary_call.diary, lines)?;
        let Some(line) = diary_call.line else {
            self.did.reads += 1;
            return if lines.len() < known {
                Err(("I23", format!("read {} lines of {known}", lines.len())))
            } else {
                Ok(())
            };
        };
        if lines.last() != Some(&line) {
            return Err(("I23", format!("the answer to {line:?} ends with {:?}", lines.last())));
        }
        // A line occurs once in the history, so the answers to a key are equal if they end with it.
        let is_repeat = !self.diaries.answered.insert(line);
        *if is_repeat { &mut self.did.repeats } else { &mut self.did.writes } += 1;
        self.did.long_writes += u64::from(matches!(line, Line::Closed(_)));
        Ok(())
    }
}

impl Diaries {
    pub(super) fn note_firing(&mut self, number: u64, nest: &str) {
        if self.wrong_clocks.contains(nest) {
            self.fired_by_wrong_clock.insert(number);
        }
    }

    /// Forgets a line that the store has lost. Its key, letter or reminder may take effect again.
    pub(super) fn lose(&mut self, diary: u64, line: Line) {
        self.histories.entry(diary).or_default().retain(|other| *other != line);
        self.written.remove(&line);
        if let Line::Sent(number, _) = line {
            self.lost_letters.insert(number);
        }
    }

    /// Checks that an answer agrees with all others, and adds its new lines to the history.
    fn extend(&mut self, diary: u64, lines: &[Line]) -> Checked {
        let history = self.histories.entry(diary).or_default();
        if let Some((old, new)) = history.iter().zip(lines).find(|(old, new)| old != new) {
            return Err(("I23", format!("{old:?} was answered, but {new:?} has its place now")));
        }
        for &line in lines.iter().skip(history.len()) {
            // The repeat of a keyed call sends a lost letter anew.
            let may_repeat =
                matches!(line, Line::Received(letter) if self.lost_letters.contains(&letter));
            if history.contains(&line) && !may_repeat {
                return Err(("I24", format!("{line:?} took effect twice")));
            }
            if matches!(line, Line::Doomed(_)) || self.refused.contains(&line) {
                return Err(("I23", format!("{line:?} took effect, although its call failed")));
            }
            if let Line::Closed(number) = line
                && !history.contains(&Line::Opened(number))
            {
                return Err(("I23", format!("{line:?} took effect without the turn before it")));
            }
            history.push(line);
        }
        Ok(())
    }

    fn take_error(&mut self, diary_call: DiaryCall, error: &CallError) -> Checked {
        let Some(last) = diary_call.line else { return Ok(()) };
        let first = if let Line::Closed(number) = last { Line::Opened(number) } else { last };
        let line = match error {
            CallError::Unfinished if first != last => return Ok(()),
            CallError::KeyReused | CallError::Unfinished => {
                return Err(("I24", format!("failed with {error:?}")));
            }
            // An error says nothing about other calls with the same key.
            _ if diary_call.is_keyed_or_fresh => return Ok(()),
            CallError::NotStored { .. }
            | CallError::NotHatched { .. }
            | CallError::NoSuchBird
            | CallError::Grounded { .. } => first,
            CallError::Crashed | CallError::Interrupted => last,
            _ => return Ok(()),
        };
        self.refused.insert(line);
        if self.has(diary_call.diary, line) {
            Err(("I23", format!("{line:?} took effect, but failed with {error:?}")))
        } else {
            Ok(())
        }
    }

    fn has(&self, diary: u64, line: Line) -> bool {
        self.histories.get(&diary).is_some_and(|history| history.contains(&line))
    }

    /// Describes a letter or a reminder whose line `exists` doesn't find in the given diary.
    fn unfinished(&self, exists: impl Fn(u64, Line) -> bool) -> Option<String> {
        let is_finished = |diary: u64, line: Line| match line {
            Line::Sent(number, to) => {
                exists(to, Line::Received(number)) || exists(diary, Line::Returned(number))
            }
            Line::Planned(number, _) => {
                exists(diary, Line::Reminded(number))
                    || self.fired_by_wrong_clock.contains(&number)
                    || self.stops.get(&diary) >= self.asked.get(&line)
            }
            _ => true,
        };
        self.histories.iter().find_map(|(&diary, history)| {
            let line = history.iter().find(|line| !is_finished(diary, **line))?;
            Some(format!("nothing has followed {line:?} of diary-{diary}"))
        })
    }

    /// Checks that a diary has got the letters of `from` in order, and none that wasn't committed or
    /// has returned.
    fn check_letters(&self, from: u64, to: u64) -> Result<usize, String> {
        let lines = |diary| self.histories.get(&diary).into_iter().flatten();
        let sent = lines(from).filter_map(|line| match *line {
            Line::Sent(number, receiver) if receiver == to => Some(number),
            _ => None,
        });
        let sent: Vec<u64> = sent.filter(|number| !self.lost_letters.contains(number)).collect();
        let kept = sent.iter().filter(|number| !self.has(from, Line::Returned(**number)));
        let kept: Vec<u64> = kept.copied().collect();
        let got = lines(to).filter_map(|line| match *line {
            Line::Received(number) if sent.contains(&number) => Some(number),
            _ => None,
        });
        let got: Vec<u64> = got.collect();
        if got == kept {
            Ok(got.len())
        } else {
            Err(format!("diary-{from} sent {kept:?} to diary-{to}, which got {got:?}"))
        }
    }

    /// Checks all letters, and returns how many have arrived.
    fn check_all_letters(&self) -> Result<usize, String> {
        let ids = || self.histories.keys().copied();
        let pairs = ids().flat_map(|from| ids().map(move |to| (from, to)));
        let sent = pairs.map(|(from, to)| self.check_letters(from, to)).sum::<Result<_, _>>()?;
        let is_letter = |line: &Line| matches!(line, Line::Received(letter) if !self.lost_letters.contains(letter));
        if self.count(is_letter) == sent {
            Ok(sent)
        } else {
            Err("a letter has arrived, although its turn wasn't committed".into())
        }
    }

    fn count(&self, is_wanted: impl Fn(&Line) -> bool) -> usize {
        self.histories.values().flatten().filter(|line| is_wanted(line)).count()
    }
}

/// Describes a letter or a reminder whose handler has never run, if there is one.
pub(crate) fn unhandled_line() -> Option<String> {
    with(|ledger| {
        let diaries = &ledger.diaries;
        // A stopped bird keeps its returns until a call starts it again. Only answers can show these.
        let may_wait = |diary, line| match line {
            Line::Returned(number) => diaries.asked.iter().any(|(asked, at)| {
                matches!(asked, Line::Sent(sent, _) if *sent == number)
                    && diaries.stops.get(&diary) >= Some(at)
            }),
            _ => false,
        };
        diaries.unfinished(|diary, line| diaries.written.contains(&line) || may_wait(diary, line))
    })
}

/// Describes a letter or a reminder whose effect no answer has shown, if there is one.
pub(crate) fn unanswered_line() -> Option<String> {
    with(|ledger| ledger.diaries.unfinished(|diary, line| ledger.diaries.has(diary, line)))
}

/// Checks the letters, once the histories are complete.
pub(crate) fn check_letters() {
    with(|ledger| match ledger.diaries.check_all_letters() {
        Ok(letters) => {
            let reminded = ledger.diaries.count(|line| matches!(line, Line::Reminded(_)));
            (ledger.did.letters, ledger.did.stored_reminders) = (letters as u64, reminded as u64);
        }
        Err(what) => ledger.fail("I24", what),
    });
}
