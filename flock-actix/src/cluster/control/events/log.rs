//! Writes events to the log, with rate limits. Some events come in bursts, such as conflicts after
//! a partition or refusals caused by a port scanner. The first few of each kind are logged. The
//! rest are suppressed, and a summary line reports their number at growing intervals.

use std::collections::HashMap;
use std::mem::{self, Discriminant};
use std::sync::Mutex;
use std::time::Duration;

use flock_proto::{Event, Time};
use tracing::Level;

use crate::base::runtime::backoff::Backoff;
use crate::base::runtime::lock;
use crate::base::runtime::log_interest::warn_of_loss;

/// How many events of one kind are logged individually. Further events are only counted.
const MAX_LINES: u32 = 8;

/// The delay before the first summary of suppressed events. It doubles after each summary, up to
/// [`LAST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_secs(10);

/// The longest delay between summaries of suppressed events. Also, if a kind of event doesn't occur
/// for this long, its rate limit is reset.
const LAST_PAUSE: Duration = Duration::from_secs(600);

/// Writes events to the log, with a limit for each kind of event.
#[derive(Debug, Default)]
pub(super) struct EventLog(Mutex<HashMap<Discriminant<Event>, KindLimit>>);

#[derive(Debug)]
struct KindLimit {
    lines: u32,
    /// The last suppressed event, and how many were suppressed since the last summary line.
    counted: Option<(Event, u64)>,
    last_seen: Time,
    /// When the next summary of suppressed events is due.
    next: Time,
    backoff: Backoff,
}

impl EventLog {
    pub(super) fn write(&self, now: Time, event: &Event) {
        if self.passes(now, event) {
            write(event, "");
        }
    }

    /// Returns whether the rate limit allows logging the event. If not, counts it as suppressed.
    fn passes(&self, now: Time, event: &Event) -> bool {
        if let (_, Rate::Unlimited) = level_and_rate(event) {
            return true;
        }
        let mut kinds = lock(&self.0);
        let kind = kinds.entry(mem::discriminant(event)).or_insert_with(|| KindLimit {
            lines: 0,
            counted: None,
            last_seen: now,
            next: now + FIRST_PAUSE,
            backoff: Backoff::new(FIRST_PAUSE * 2, LAST_PAUSE),
        });
        kind.last_seen = now;
        if kind.lines < MAX_LINES {
            kind.lines += 1;
            return true;
        }
        let count = kind.counted.as_ref().map_or(0, |(_, count)| *count);
        kind.counted = Some((event.clone(), count + 1));
        false
    }

    /// Logs a summary of suppressed events for each kind whose delay has elapsed. Call this every
    /// second, and with [`Time::NEVER`] at shutdown to flush the rest.
    pub(super) fn write_counts(&self, now: Time) {
        for (event, count) in self.due(now) {
            match count - 1 {
                0 => write(&event, ""),
                more => write(&event, &format!(" (and {more} more of this kind, not logged)")),
            }
        }
    }

    fn due(&self, now: Time) -> Vec<(Event, u64)> {
        let mut kinds = lock(&self.0);
        let mut due = Vec::new();
        for kind in kinds.values_mut().filter(|kind| kind.next <= now) {
            if let Some(counted) = kind.counted.take() {
                due.push(counted);
                kind.next = now + kind.backoff.advance();
            }
        }
        kinds.retain(|_, kind| kind.counted.is_some() || now < kind.last_seen + LAST_PAUSE);
        due
    }
}

fn write(event: &Event, more: &str) {
    match level(event) {
        Level::DEBUG => tracing::debug!("{event}{more}"),
        Level::WARN if is_lost_state(event) => warn_of_loss!("{event}{more}"),
        Level::WARN => tracing::warn!("{event}{more}"),
        _ => tracing::info!("{event}{more}"),
    }
}

pub(super) const fn is_lost_state(event: &Event) -> bool {
    matches!(event, Event::StateLost { .. } | Event::EndedUnsaved { .. })
}

pub(super) const fn level(event: &Event) -> Level {
    level_and_rate(event).0
}

enum Rate {
    /// For events of which thousands can occur at once.
    Limited,
    /// For events that are always logged, such as a nest joining or dying.
    Unlimited,
}

const fn level_and_rate(event: &Event) -> (Level, Rate) {
    match event {
        Event::Started(_) | Event::Ended(..) | Event::Hatching { .. } | Event::Moved { .. } => {
            (Level::DEBUG, Rate::Unlimited)
        }
        Event::NestDown(_)
        | Event::HatchesFail { .. }
        | Event::HandlerAtRisk { .. }
        | Event::ReminderCutOff { .. }
        | Event::JobLeft { .. }
        | Event::StoreWentBack { .. }
        | Event::RemindersLost { .. }
        | Event::Outnumbered { .. }
        | Event::Alone { .. }
        | Event::Renewed => (Level::WARN, Rate::Unlimited),
        Event::Crashed { .. }
        | Event::Grounded { .. }
        | Event::Conflict { .. }
        | Event::StateLost { .. }
        | Event::NotSaved { .. }
        | Event::EndedUnsaved { .. }
        | Event::CallsInterrupted { .. }
        | Event::ReminderNotHeard(_)
        | Event::ReminderFailed { .. }
        | Event::JobFailed { .. }
        | Event::JobGaveUp { .. }
        | Event::StoreFails { .. }
        | Event::NearLimit { .. }
        | Event::NotWoken { .. }
        | Event::Undelivered { .. }
        | Event::NoEligibleNest(_)
        | Event::MissingLabel { .. }
        | Event::NotHatched { .. }
        | Event::NameTaken(_)
        | Event::Refused { .. }
        | Event::ClockSkew { .. }
        | Event::ClockSet { .. }
        | Event::Diverged { .. }
        | Event::BadFrame { .. } => (Level::WARN, Rate::Limited),
        Event::Revived(_)
        | Event::NotCheckpointed { .. }
        | Event::Merged(_)
        | Event::MoveWaits { .. }
        | Event::StoreWorks
        | Event::Superseded(_) => (Level::INFO, Rate::Limited),
        _ => (Level::INFO, Rate::Unlimited),
    }
}

#[cfg(test)]
mod tests {
    use flock_proto::{BirdName, NestName};

    use crate::cluster::control::events::log::*;

    const START: Time = Time::from_micros(1_800_000_000_000_000);

    fn conflict(n: usize) -> Event {
        let bird = BirdName::new(&format!("bird-{n}")).unwrap();
        Event::Conflict { bird, winner: None, loser: None }
    }

    #[test]
    fn many_conflicts_are_logged_as_a_few_lines_and_a_count() {
        let log = EventLog::default();
        assert_eq!((0..1000).filter(|&n| log.passes(START, &conflict(n))).count(), 8);
        assert_eq!(log.due(START + Duration::from_secs(9)), []);
        assert_eq!(log.due(START + FIRST_PAUSE), [(conflict(999), 992)]);
        assert_eq!(log.due(START + Duration::from_secs(3600)), []);
        assert!(
            log.passes(START + Duration::from_secs(3600), &conflict(1)),
            "after a long pause, the event has its own line again"
        );
    }

    #[test]
    fn a_frequent_event_is_logged_rarely_but_always_counted() {
        let log = EventLog::default();
        let refused = Event::Refused { peer: "probe".into(), why: "no".into() };
        let (mut lines, mut told) = (0, 0);
        for second in 0..86_400 {
            let now = START + Duration::from_secs(second);
            if log.passes(now, &refused) {
                (lines, told) = (lines + 1, told + 1);
            }
            for (_, count) in log.due(now) {
                (lines, told) = (lines + 1, told + count);
            }
        }
        told += log.due(Time::NEVER).iter().map(|(_, count)| count).sum::<u64>();
        assert!(lines < 200, "{lines}");
        assert_eq!(told, 86_400);
    }

    #[test]
    fn every_membership_event_has_its_own_line() {
        let log = EventLog::default();
        let down = |n: usize| Event::NestDown(NestName::new(&n.to_string()).unwrap());
        assert!((0..1000).all(|n| log.passes(START, &down(n))));
    }
}
