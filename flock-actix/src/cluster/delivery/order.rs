//! Keeps one sender's messages to a bird in order, although their path changes.
//!
//! As long as the path stays, its links and queues keep the order. Each way in which it can change has its remedy:
//!
//! | change | remedy | module |
//! |---|---|---|
//! | A message finds no route, or must leave a mailbox. | It waits in a queue, and later ones wait behind it. | `queues` |
//! | The name gets a new owner. | The sender holds its messages until the earlier ones have passed the old owner. | `switch`, `flush` |
//! | A message reaches a nest that doesn't own the name. | It waits there for the rest, and all go on together. | `misrouted` |
//! | The bird arrives from another nest. | It hatches only when its old mailbox has followed it. | `gate` |
//! | The sender is a bird, and moves. | It waits until its casts have arrived. | `moving_sender` |
//! | A nest leaves. | It stays until its peers have all its messages, and send it no more. | `leaving` |
//!
//! Messages that have waited for a hatch or a look-up are sorted by their `numbers`.
//! `probe` is the message with which a nest learns that its earlier ones have arrived. `rounds` lets many
//! birds share one wait.

pub(super) mod flush;
pub(super) mod gate;
mod leaving;
pub(super) mod misrouted;
pub(crate) mod moving_sender;
pub(crate) mod numbers;
pub(crate) mod probe;
pub(super) mod queues;
mod rounds;
pub(super) mod switch;

use std::time::Duration;

use flock_proto::NestId;

use crate::cluster::delivery::DataPlane;

/// How often a wait checks its condition, where no event tells it.
const LOOK_AGAIN: Duration = Duration::from_millis(2);

/// The pause before a nest with another view is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(10);

/// After this time, messages go on although older ones may still be on their way. It outlasts a connection that was
/// silently dropped, and a nest that is silent for so long has been declared dead. So it matters only if a bird blocks a
/// thread, or if connections keep failing.
const PATIENCE: Duration = Duration::from_secs(30);

impl DataPlane {
    /// Runs a scan that a wait repeats. While many birds move, a scan takes milliseconds. It is then followed by a pause of
    /// twice that time, so that the thread gets to the work that the wait is for.
    async fn paced<T>(&self, scan: impl FnOnce() -> T) -> T {
        let begun = self.now();
        let result = scan();
        let took = self.now().since(begun);
        if took > LOOK_AGAIN {
            tokio::time::sleep(took * 2).await;
        }
        result
    }

    /// Waits for an answer of `nest`. Returns `None` once that is no member: a nest that leaves drops its last questions.
    async fn while_member<T>(&self, nest: NestId, answer: impl Future<Output = T>) -> Option<T> {
        let gone = async {
            loop {
                let changed = self.members.changed();
                if !self.is_other_member(nest) {
                    return;
                }
                changed.await;
            }
        };
        tokio::select! {
            biased;
            answer = answer => Some(answer),
            () = gone => None,
        }
    }
}
