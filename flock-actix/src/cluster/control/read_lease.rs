//! The read lease of a nest: the time in which its birds may answer from memory, because no other instance of them
//! can have run without this nest's knowledge.
//!
//! The store refuses the commit of an instance that was superseded. A call that writes nothing makes no commit, so
//! such an instance would answer it from old state. Asking the store before every call would prevent that, but is
//! slow. So an instance asks only while this nest has no lease, and once after it has got one again.
//!
//! The control thread renews the lease. After a pause of the process the lease has run out, even if a bird's thread
//! is the first to run again.
//!
//! The lease is renewed while the nest has a link to every member, and the store lists no unknown
//! nest. An instance that finds a rival's stamp in its row hatches again, and no caller sees an
//! error.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use flock_proto::Time;

use crate::base::runtime::lock;

/// How long a renewal lasts. Longer than the second between two renewals, and well below the five
/// seconds for which other nests suspect a silent nest before they take over its birds.
const LEASE: Duration = Duration::from_millis(2500);

/// How long the lease isn't renewed after a partition or a pause of the process. After a heal, the nests need a
/// moment to end duplicate instances.
const RENEWAL_DELAY: Duration = Duration::from_secs(5);

/// What this nest knows about the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    /// It has a link to every member, and knows of no other nest.
    Complete,
    /// A member has no link to this nest, and may soon declare it dead.
    Partial,
    /// Another nest may be running this nest's birds.
    Split,
}

/// A period in which the nest has held the lease without a gap. An instance that has seen its row in the current
/// epoch is up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Epoch(u64);

#[derive(Debug, Default)]
pub(crate) struct ReadLease {
    /// When the lease ends, in microseconds.
    until: AtomicU64,
    epoch: AtomicU64,
    renewals: Mutex<Renewals>,
}

#[derive(Debug, Default)]
struct Renewals {
    last: Option<Time>,
    no_renewal_until: Time,
}

impl ReadLease {
    /// The current epoch, or `None` if this nest has no lease.
    #[inline]
    pub(crate) fn epoch(&self, now: Time) -> Option<Epoch> {
        (now.as_micros() < self.until.load(Ordering::Acquire))
            .then(|| Epoch(self.epoch.load(Ordering::Acquire)))
    }

    /// Makes each instance compare its row once more.
    pub(crate) fn begin_epoch(&self) {
        self.epoch.fetch_add(1, Ordering::AcqRel);
    }

    /// Renews or ends the lease. Call this every second, and whenever `contact` changes.
    pub(crate) fn renew(&self, now: Time, contact: Contact) {
        let mut renewals = lock(&self.renewals);
        let was_paused = renewals.last.replace(now).is_some_and(|last| now.since(last) >= LEASE);
        if was_paused || contact == Contact::Split {
            renewals.no_renewal_until = now + RENEWAL_DELAY;
        }
        if contact == Contact::Complete && now >= renewals.no_renewal_until {
            self.until.store((now + LEASE).as_micros(), Ordering::Release);
        } else {
            self.until.store(0, Ordering::Release);
            self.epoch.fetch_add(1, Ordering::AcqRel);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::control::read_lease::*;

    fn at(seconds: u64) -> Time {
        Time::from_micros((1000 + seconds) * 1_000_000)
    }

    #[test]
    fn a_pause_ends_the_lease_before_the_next_renewal_and_begins_a_new_epoch() {
        let read_lease = ReadLease::default();
        read_lease.renew(at(0), Contact::Complete);
        let before = read_lease.epoch(at(0)).expect("a new nest has a lease");
        read_lease.renew(at(1), Contact::Complete);
        assert_eq!(read_lease.epoch(at(3)), Some(before));

        assert_eq!(read_lease.epoch(at(11)), None);
        for second in 11..16 {
            read_lease.renew(at(second), Contact::Complete);
            assert_eq!(read_lease.epoch(at(second)), None);
        }
        read_lease.renew(at(16), Contact::Complete);
        assert!(read_lease.epoch(at(16)).is_some_and(|after| after != before));
    }

    #[test]
    fn renewal_is_delayed_after_a_split_but_not_after_a_missing_link() {
        for (contact, is_delayed) in [(Contact::Split, true), (Contact::Partial, false)] {
            let read_lease = ReadLease::default();
            read_lease.renew(at(0), contact);
            assert_eq!(read_lease.epoch(at(0)), None);
            read_lease.renew(at(1), Contact::Complete);
            assert_eq!(read_lease.epoch(at(1)).is_none(), is_delayed);
        }
    }
}
