//! Counts what has happened in a scenario. A scenario in which little happens violates no invariant either.

/// Defines a struct with a counter for each kind of event.
macro_rules! tally {
    ($(#[$doc:meta])* $name:ident { $($(#[$what:meta])* $event:ident,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
        #[non_exhaustive]
        pub struct $name {
            $($(#[$what])* pub $event: u64,)*
        }

        impl $crate::Counts for $name {
            fn add(&mut self, other: &Self) {
                $(self.$event += other.$event;)*
            }

            fn missing(&self) -> Vec<&'static str> {
                let all = [$((stringify!($event), self.$event)),*];
                all.into_iter().filter(|(_, count)| *count == 0).map(|(name, _)| name).collect()
            }
        }
    };
}

/// The counters of one kind of scenario.
pub trait Counts: Default + serde::Serialize {
    /// Adds the counts of another scenario.
    fn add(&mut self, other: &Self);

    /// The kinds of events that never happened.
    fn missing(&self) -> Vec<&'static str>;
}

tally! {
    /// How often each kind of event happened in a scenario.
    Tally {
        /// Birds that were started.
        starts,
        /// Birds that were stopped.
        stops,
        /// Calls that a bird answered.
        calls,
        /// Casts that a bird handled.
        casts,
        /// Birds that moved to another nest.
        moves,
        /// Birds that hatched again because their nest was lost.
        recoveries,
        /// Number of `Conflict` and `Merged` events, which mean that a bird was registered twice or ran
        /// twice. Several nests may report the same conflict.
        conflicts,
        /// Crashed hosts and killed processes.
        crashes,
        /// Clocks that were set to a wrong time, or corrected.
        clocks,
        /// Restarts of a host or nest under the same name.
        bounces,
        /// Network faults other than slow links: one-way or two-way partitions, held-back messages and
        /// packet loss.
        partitions,
        /// Connections that a firewall dropped silently.
        forgotten,
        /// Network faults that ended.
        repairs,
        /// Nests that left the flock.
        leaves,
        /// Birds that panicked.
        panics,
        /// Birds that existed at the end of a phase, as expected.
        kept,
        /// Birds that were absent at the end of a phase, as expected.
        gone,
        /// Followers that got their first snapshot.
        follows,
        /// Events that followers got.
        events,
        /// Further snapshots that followers got.
        snapshots,
        /// Followers that were told that their feed has ended.
        feeds_ended,
        /// Names that were present at the end of a phase, as expected.
        present,
        /// Starts and stops that were found to fit one order.
        ordered,
        /// Birds that saved their state because they were idle.
        idle_saves,
        /// Reminders in memory that fired.
        reminders,
        /// Birds that hatched from a confirmed checkpoint because their nest was lost.
        restored,
        /// Changes that a durable bird acknowledged.
        writes,
        /// Reads that a durable bird answered.
        reads,
        /// Keyed calls that were answered again.
        repeats,
        /// Messages from outboxes that took effect.
        letters,
        /// Reminders of durable birds that took effect.
        stored_reminders,
        /// Times that the store became slow or unavailable, or began to lose answers.
        store_faults,
        /// Commits whose nests didn't learn the outcome.
        lost_answers,
        /// Writes that the store refused, because the row had changed.
        refused_writes,
        /// Calls of several turns that a durable bird acknowledged.
        long_writes,
        /// Events that followers got from durable birds.
        durable_events,
        /// Durable birds that were started under the name of a stopped or deleted one.
        reused_names,
        /// Durable birds that were deleted.
        deletions,
        /// Deletions that were still open when the next bird of the name had answered.
        overtaken_deletions,
        /// Nests that crashed while a durable bird hatched under a name that was used before.
        crashed_hatches,
        /// Nests that were frozen while others changed their durable birds.
        freezes,
        /// Changes by a nest that the flock doesn't know of.
        unnoticed_writes,
        /// Committed changes that the store has lost.
        lost_changes,
    }
}
