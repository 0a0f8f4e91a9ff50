//! Distributes events: to the log, and to users who read them.

#[cfg(feature = "http")]
pub(crate) mod journal;
mod log;

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_proto::{Event, NestName, Time};
use tokio::sync::Notify;

use crate::base::collections::SortedMap;
use crate::base::runtime::lock;
use crate::base::runtime::log_interest::may_want_debug;
use crate::cluster::control::events::log::EventLog;
use crate::cluster::delivery::losses::RecentLosses;
use crate::cluster::transport::LogLimiter;

/// How many unread events are kept for readers. A reader that is further behind loses the oldest
/// events.
const MAX_UNREAD: usize = 1024;

/// The minimum interval between clock-skew events for one peer. A peer with a skewed clock
/// reconnects every second, and is refused each time.
const CLOCK_REPORT_INTERVAL: Duration = Duration::from_secs(3600);

/// The maximum number of entries in `reported_clocks`.
const MAX_REPORTED: usize = 1024;

/// Distributes events to readers and to the log. After `close`, readers receive the remaining
/// events and then `None`.
///
/// This doesn't use tokio's broadcast channel, which can't send in batches. Batches matter because
/// a nest that learns a million bird names produces a million events at once.
#[derive(Debug, Default)]
pub(crate) struct EventHub {
    recent: Mutex<Recent>,
    changed: Notify,
    limits: RateLimits,
    log: EventLog,
    /// How many birds have lost their state, or have ended without saving it.
    pub(crate) lost_states: AtomicU64,
    pub(crate) recently_lost_states: RecentLosses,
    #[cfg(feature = "http")]
    pub(crate) journal: journal::Journal,
}

/// Rate limits for the events that a peer could trigger arbitrarily often. Suppressed events are
/// still counted in [`Counters`](crate::watching::Counters).
#[derive(Debug, Default)]
struct RateLimits {
    bad_frames: LogLimiter,
    names_taken: LogLimiter,
    skewed_clocks: LogLimiter,
    /// When each peer's clock skew was last reported.
    reported_clocks: Mutex<SortedMap<NestName, Time>>,
}

impl RateLimits {
    /// Returns the event, or `None` if a rate limit suppresses it. `Event::Refused` always passes,
    /// because the transport has already rate-limited these events.
    fn pass(&self, now: Time, event: Event) -> Option<Event> {
        match event {
            Event::BadFrame { from, why } => {
                self.bad_frames.report(now, why).map(|why| Event::BadFrame { from, why })
            }
            event @ Event::NameTaken(_) => self.names_taken.allow(now).map(|_| event),
            Event::ClockSkew { nest, ahead_ms } => {
                self.may_report_clock(now, &nest).then_some(Event::ClockSkew { nest, ahead_ms })
            }
            Event::NestSeen(nest) => {
                lock(&self.reported_clocks).remove(&nest);
                Some(Event::NestSeen(nest))
            }
            event => Some(event),
        }
    }

    /// Whether to report the clock skew of the peer `nest`: at most once per
    /// [`CLOCK_REPORT_INTERVAL`].
    fn may_report_clock(&self, now: Time, nest: &NestName) -> bool {
        let mut reported = lock(&self.reported_clocks);
        reported.retain(|_, at| now < *at + CLOCK_REPORT_INTERVAL);
        if reported.contains_key(nest) || self.skewed_clocks.allow(now).is_none() {
            return false;
        }
        if reported.len() < MAX_REPORTED {
            reported.insert(nest.clone(), now);
        }
        true
    }
}

#[derive(Debug, Default)]
struct Recent {
    /// The latest events. Empty while there are no readers.
    events: VecDeque<Event>,
    /// The total number of events reported so far, whether or not they are still in `events`.
    /// Events aren't counted while there are no readers.
    count: u64,
    readers: usize,
    closed: bool,
}

impl Recent {
    /// The number of the oldest event in `events`. Events are numbered from 0.
    fn oldest(&self) -> u64 {
        self.count - self.events.len() as u64
    }
}

impl EventHub {
    pub(crate) fn report(&self, now: Time, event: Event) {
        self.report_all(now, vec![event]);
    }

    pub(crate) fn report_all(&self, now: Time, events: Vec<Event>) {
        let events: Vec<_> =
            events.into_iter().filter_map(|event| self.limits.pass(now, event)).collect();
        events.iter().for_each(|event| self.log.write(now, event));
        for event in events.iter().filter(|event| log::is_lost_state(event)) {
            self.lost_states.fetch_add(1, Ordering::Relaxed);
            self.recently_lost_states.add(1, &event.to_string(), now);
        }
        #[cfg(feature = "http")]
        self.journal.add_events(now, &events);
        let mut recent = lock(&self.recent);
        // Without readers, no events are kept.
        if events.is_empty() || recent.closed || recent.readers == 0 {
            return;
        }
        recent.count += events.len() as u64;
        let too_many = events.len().saturating_sub(MAX_UNREAD);
        recent.events.extend(events.into_iter().skip(too_many));
        let stale = recent.events.len().saturating_sub(MAX_UNREAD);
        recent.events.drain(..stale);
        drop(recent);
        self.changed.notify_waiters();
    }

    /// Whether anybody would see debug-level events, such as a bird starting. They can be seen by
    /// an `Events` reader, on the live page or in the log.
    pub(crate) fn has_audience(&self) -> bool {
        #[cfg(feature = "http")]
        if self.journal.is_watched() {
            return true;
        }
        lock(&self.recent).readers > 0 || may_want_debug!(EVENT, module_path!())
    }

    pub(crate) fn listen(self: &Arc<Self>) -> Events {
        let mut recent = lock(&self.recent);
        recent.readers += 1;
        Events { hub: Arc::clone(self), next: recent.count, lost: 0 }
    }

    /// Logs how many events the log's rate limits suppressed. Call this every second.
    pub(crate) fn log_counts(&self, now: Time) {
        self.log.write_counts(now);
        #[cfg(feature = "http")]
        self.journal.on_second();
    }

    pub(crate) fn close(&self) {
        self.log.write_counts(Time::NEVER);
        lock(&self.recent).closed = true;
        self.changed.notify_waiters();
    }
}

/// A reader of events, created by [`Flock::events`](crate::Flock::events). It receives all events
/// from then on.
#[derive(Debug)]
pub struct Events {
    hub: Arc<EventHub>,
    next: u64,
    lost: u64,
}

impl Events {
    /// Waits for the next event. Returns `None` once the nest is shut down. This method is
    /// cancel-safe: dropping the future loses no event.
    pub async fn recv(&mut self) -> Option<Event> {
        let hub = Arc::clone(&self.hub);
        loop {
            let mut changed = pin!(hub.changed.notified());
            // Registers before checking, so that no event is missed in between.
            changed.as_mut().enable();
            {
                let recent = lock(&hub.recent);
                let missed = recent.oldest().saturating_sub(self.next);
                self.lost += missed;
                self.next += missed;
                let at = usize::try_from(self.next - recent.oldest()).unwrap_or(usize::MAX);
                if let Some(event) = recent.events.get(at) {
                    self.next += 1;
                    return Some(event.clone());
                }
                if recent.closed {
                    return None;
                }
            }
            changed.await;
        }
    }

    /// How many events this reader has lost because it was too slow. Up to 1024 unread events are
    /// kept.
    pub const fn lost(&self) -> u64 {
        self.lost
    }
}

impl Drop for Events {
    fn drop(&mut self) {
        let mut recent = lock(&self.hub.recent);
        recent.readers -= 1;
        if recent.readers == 0 {
            recent.events = VecDeque::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use flock_proto::NestName;

    use crate::cluster::control::events::*;

    const NOW: Time = Time::from_micros(1_800_000_000_000_000);

    #[tokio::test]
    async fn a_slow_reader_learns_how_many_events_it_lost() {
        let hub = Arc::new(EventHub::default());
        let (mut slow, mut quick) = (hub.listen(), hub.listen());
        for _ in 0..MAX_UNREAD + 10 {
            hub.report(NOW, Event::NestUp(NestName::new("a").unwrap()));
            assert!(quick.recv().await.is_some());
        }
        assert!(slow.recv().await.is_some());
        assert_eq!((slow.lost(), quick.lost()), (10, 0));
    }

    #[tokio::test]
    async fn of_many_simultaneous_events_only_the_latest_are_kept() {
        let hub = Arc::new(EventHub::default());
        let nest = |n: usize| Event::NestUp(NestName::new(&n.to_string()).unwrap());
        hub.report(NOW, nest(0));
        let mut events = hub.listen();
        hub.report(NOW, nest(1));
        hub.report_all(NOW, (2..2 * MAX_UNREAD).map(nest).collect());
        assert_eq!(events.recv().await, Some(nest(MAX_UNREAD)));
        assert_eq!(
            events.lost(),
            MAX_UNREAD as u64 - 1,
            "events before its creation don't count as lost"
        );
        for n in MAX_UNREAD + 1..2 * MAX_UNREAD {
            assert_eq!(events.recv().await, Some(nest(n)));
        }
        let reader = tokio::spawn(async move { events.recv().await });
        tokio::task::yield_now().await;
        hub.report(NOW, nest(7));
        assert_eq!(reader.await.unwrap(), Some(nest(7)), "a waiting reader receives the event");
        assert!(lock(&hub.recent).events.is_empty(), "without readers, no events are kept");
    }

    #[tokio::test]
    async fn readers_end_when_the_hub_is_closed() {
        let hub = Arc::new(EventHub::default());
        let mut events = hub.listen();
        hub.close();
        assert_eq!(events.recv().await, None);
        assert_eq!(hub.listen().recv().await, None);
    }

    #[tokio::test]
    async fn warnings_that_peers_can_cause_are_rate_limited() {
        let nest = || NestName::new("mallory").unwrap();
        let causes: [fn(NestName) -> Event; 2] =
            [|nest| Event::BadFrame { from: Some(nest), why: "no".into() }, Event::NameTaken];
        for cause in causes {
            let hub = Arc::new(EventHub::default());
            let mut events = hub.listen();
            for _ in 0..500 {
                hub.report_all(NOW, vec![cause(nest()), cause(nest())]);
            }
            hub.report(NOW + std::time::Duration::from_secs(2), cause(nest()));
            hub.report(NOW, Event::NestUp(nest()));
            let mut told = Vec::new();
            while let Some(event) = events.recv().await.filter(|e| *e != Event::NestUp(nest())) {
                told.push(event);
            }
            assert_eq!((told.len(), events.lost()), (17, 0), "{:?}", cause(nest()));
            if let Some(Event::BadFrame { why, .. }) = told.last() {
                assert!(why.starts_with("no (and 984 more"), "{why}");
            }
        }
    }

    #[tokio::test]
    async fn a_wrong_clock_is_reported_once_per_contact_or_hour() {
        let hub = Arc::new(EventHub::default());
        let mut events = hub.listen();
        let nest = |n: u32| NestName::new(&format!("nest-{n}")).unwrap();
        let skew = |n| Event::ClockSkew { nest: nest(n), ahead_ms: 20_000 };
        for _ in 0..10 {
            hub.report_all(NOW, vec![skew(1), skew(2)]);
        }
        hub.report_all(NOW, vec![Event::NestSeen(nest(1)), skew(1), skew(2)]);
        hub.report(NOW + CLOCK_REPORT_INTERVAL, skew(2));
        hub.close();
        let mut told = Vec::new();
        while let Some(event) = events.recv().await {
            told.push(event);
        }
        assert_eq!(told, [skew(1), skew(2), Event::NestSeen(nest(1)), skew(1), skew(2)]);
    }
}
