//! Flags: notes in the store which say that a bird needs an operator's attention, such as after a restore. They
//! outlast restarts, and the health of each nest shows them.
//!
//! This file has what a nest knows of them.
//!
//! - `stored`: reads and writes them. `upkeep`: the task that does so.
//! - `own`: the flags that an instance raises and lowers for its bird.
//! - `subject`: what a flag is about.
//! - `operators`: what operators read and change.

pub(crate) mod operators;
pub(super) mod own;
pub(super) mod stored;
pub(super) mod subject;
pub(crate) mod upkeep;

use std::collections::BTreeMap;
use std::sync::Mutex;

use flock_proto::BirdName;
use tokio::sync::Notify;

use crate::base::collections::SortedMap;
use crate::base::runtime::lock;
use crate::durable::flags::subject::Subject;

/// How many flags of each kind a nest keeps in memory. Beyond that, birds raise no further flags, but restores and
/// views still do.
pub(crate) const MAX_KNOWN: usize = 1000;

/// Why a bird is in [`Problem::BirdsFlagged`](crate::watching::Problem::BirdsFlagged).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Flag {
    /// A restore has overwritten changes whose calls were answered. The flag stays until `flockctl unflag`.
    LostChanges,
    /// [`downgrade`](crate::state::Versioned::downgrade) doesn't give back the value that was upgraded. The flag
    /// stays until `flockctl unflag`.
    LossyUpgrade,
    /// A value doesn't fit the previous version, so the previous build can't run the bird. The flag goes
    /// when the value fits again, or when a release removes `downgrade`. For an item of a log, which never
    /// changes, it also goes when the item is trimmed.
    Stranded,
    /// A view goes on without the bird, because only a build that was taken back can read it. The flag
    /// goes when the view has the bird again.
    LeftOutOfView,
    /// The bird has a repeating reminder that its `hatch` once set, and no longer sets. The flag goes when
    /// the bird cancels that reminder or sets it again.
    LeftoverSchedule,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Flagged {
    pub(crate) flag: Flag,
    pub(crate) bird: BirdName,
    pub(crate) subject: Subject,
}

/// Each flag with the wire name of its bird's species.
pub(crate) type Known = BTreeMap<Flagged, String>;

/// Like [`Known`], with `None` for a flag that is lowered.
type Unwritten = SortedMap<Flagged, Option<String>>;

#[derive(Default)]
pub(crate) struct Flags {
    state: Mutex<State>,
    changed: Notify,
    /// Held during each read and write of the store, so that a slow read can't undo a later write in memory.
    store_lock: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    known: Known,
    unwritten: Unwritten,
}

impl Flag {
    pub(crate) const ALL: [Self; 5] = [
        Self::LostChanges,
        Self::LossyUpgrade,
        Self::Stranded,
        Self::LeftOutOfView,
        Self::LeftoverSchedule,
    ];

    /// Returns the flag's name in metrics and in the JSON API, such as `lost_changes`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::LostChanges => "lost_changes",
            Self::LossyUpgrade => "lossy_upgrade",
            Self::Stranded => "stranded",
            Self::LeftOutOfView => "left_out_of_view",
            Self::LeftoverSchedule => "leftover_schedule",
        }
    }
}

impl Flagged {
    pub(crate) fn new(flag: Flag, bird: &BirdName, subject: Subject) -> Self {
        Self { flag, bird: bird.clone(), subject }
    }
}

impl Flags {
    /// Raises a flag, unless this nest knows it, or knows too many of its kind. It is written soon.
    pub(crate) fn raise(&self, flagged: Flagged, species: &str) {
        let state = lock(&self.state);
        let is_new = !state.known.contains_key(&flagged)
            && state.known.keys().filter(|known| known.flag == flagged.flag).count() < MAX_KNOWN;
        drop(state);
        if is_new {
            self.change([(flagged, Some(species.into()))]);
        }
    }

    /// Makes these the bird's only flags of this kind.
    pub(crate) fn set(&self, flag: Flag, bird: &BirdName, species: &str, subjects: &[Subject]) {
        self.retain(flag, bird, |subject| subjects.contains(subject));
        subjects
            .iter()
            .for_each(|subject| self.raise(Flagged::new(flag, bird, subject.clone()), species));
    }

    /// Lowers the bird's flags of this kind, except those that still hold.
    pub(crate) fn retain(&self, flag: Flag, bird: &BirdName, holds: impl Fn(&Subject) -> bool) {
        let state = lock(&self.state);
        let first = Flagged::new(flag, bird, Subject::Bird);
        let from_bird = state.known.range(first..).map(|(flagged, _)| flagged);
        let own = from_bird.take_while(|flagged| flagged.flag == flag && flagged.bird == *bird);
        let outdated: Vec<_> = own.filter(|flagged| !holds(&flagged.subject)).cloned().collect();
        drop(state);
        self.lower(outdated);
    }

    pub(crate) fn lower(&self, flags: impl IntoIterator<Item = Flagged>) {
        self.change(flags.into_iter().map(|flagged| (flagged, None)));
    }

    pub(crate) fn known(&self) -> Known {
        lock(&self.state).known.clone()
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.state).known.is_empty()
    }

    fn change(&self, changes: impl IntoIterator<Item = (Flagged, Option<String>)>) {
        let mut state = lock(&self.state);
        for (flagged, species) in changes {
            apply(&mut state.known, &flagged, species.as_ref());
            state.unwritten.insert(flagged, species);
            self.changed.notify_one();
        }
    }

    /// Replaces the known flags by the `stored` ones, and keeps the changes that this nest has yet to write.
    fn learn(&self, mut stored: Known) {
        let mut state = lock(&self.state);
        state
            .unwritten
            .iter()
            .for_each(|(flagged, species)| apply(&mut stored, flagged, species.as_ref()));
        state.known = stored;
    }
}

fn apply(known: &mut Known, flagged: &Flagged, species: Option<&String>) {
    match species {
        Some(species) => known.insert(flagged.clone(), species.clone()),
        None => known.remove(flagged),
    };
}
