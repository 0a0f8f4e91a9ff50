//! Numbers the periods in which a bird has kept its in-memory state. A new epoch begins whenever the bird may have
//! lost state. If the bird moves with a snapshot, its epoch continues.
//!
//! Watchers compare epochs, and don't rely on notices: a nest that dies can't send one.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use flock_proto::{Cause, Time};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase};
use crate::cluster::delivery::reply::ReplyTo;

/// Why a bird may have forgotten what it was told. See [`Flock::losses`](crate::Flock::losses).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Loss {
    /// The bird has crashed, and has hatched anew.
    Crash,
    /// Its nest has died or is cut off. The bird has hatched anew, or will at the next call.
    NestLost,
    /// Its nest has died or is cut off. The bird was restored from a checkpoint, which may lack changes.
    Checkpoint,
    /// The bird has moved without its state, or without a field of it that its new nest's build doesn't know.
    Move,
    /// The bird may have run twice, in a partition or a freeze. The states were merged, or one was dropped.
    Heal,
    /// The bird has hatched anew, because its instance was [out of date](crate::birds::HatchWhy::Superseded).
    Superseded,
    /// The bird has crashed too often. Calls fail until [`Revived`](Self::Revived).
    Grounded,
    /// The grounded bird has hatched anew.
    Revived,
    /// The bird has ended, or was idle.
    Ended(Cause),
    /// A new bird has the name of one that has ended.
    Started,
    /// This nest can't tell whether the bird has kept its state.
    Unknown,
}

#[derive(Default)]
pub(super) struct Epoch {
    /// Short, because every bird has one. It is only compared with another epoch of the same bird.
    id: u32,
    cause: Option<Loss>,
    began: Time,
}

/// An epoch on its way to another nest, whose clock may differ.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SentEpoch {
    pub(crate) id: u32,
    /// `None` for a bird's first epoch.
    pub(crate) cause: Option<Loss>,
    pub(crate) age: Duration,
}

type Server = Box<dyn Fn(&[u8], ReplyTo) + Send + Sync>;

/// What a nest needs to begin epochs, and to answer questions about them.
#[derive(Default)]
pub(crate) struct Epochs {
    issued: AtomicU64,
    /// Answers the watchers on other nests. It needs the core, so a higher layer sets it.
    pub(crate) server: OnceLock<Server>,
}

impl DataPlane {
    /// A pseudo-random number that no nest returns again.
    pub(crate) fn unique_id(&self) -> u64 {
        let number = self.epochs.issued.fetch_add(1, Ordering::Relaxed);
        xxh3_64_with_seed(&number.to_le_bytes(), self.me().0)
    }
}

impl BirdEntry {
    pub(crate) fn begin_epoch(&self, cause: Option<Loss>) {
        let id = self.home.unique_id() as u32;
        self.continue_epoch(SentEpoch { id, cause, age: Duration::ZERO });
    }

    pub(crate) fn continue_epoch(&self, SentEpoch { id, cause, age }: SentEpoch) {
        let began = self.home.now().as_micros().saturating_sub(age.as_micros() as u64);
        let mut state = lock(&self.state);
        state.epoch = Epoch { id, cause, began: Time::from_micros(began) };
        state.notify_of_change();
    }

    pub(crate) fn epoch(&self) -> SentEpoch {
        let now = self.home.now();
        let Epoch { id, cause, began } = &lock(&self.state).epoch;
        SentEpoch { id: *id, cause: cause.clone(), age: now.since(*began) }
    }

    /// `None` while the bird hatches or ends. [`Self::changes`] notifies of each change.
    pub(crate) fn running_epoch(&self) -> Option<SentEpoch> {
        (self.phase() == BirdPhase::Running).then(|| self.epoch())
    }
}
