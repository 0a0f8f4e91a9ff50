//! [`Stored`], the state of a durable bird.

use std::cell::{Ref, RefCell, RefMut};
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::{self, Loss, Unknown, ValueType};
use crate::base::error::CallError;
use crate::base::runtime::bugs::{Bug, planted};
use crate::cluster::delivery::bird_entry::BirdEntry;
use crate::cluster::delivery::builds::types::PayloadKind;
use crate::cluster::delivery::dropped_fields::Fate;
use crate::cluster::delivery::field_rules::Decoder;
use crate::durable::flags::subject::Subject;
use crate::durable::flags::{Flag, Flagged};
use crate::durable::turns::Turns;
use crate::durable::turns::state::{Decode, Typed};
use crate::durable::turns::unknown_fields::{STATE_KEY, UnknownFields};
use crate::engine::bird::hatching::Hatching;
use crate::engine::versions::downgrade::{Downgrader, RoundTrip};
use crate::engine::versions::state::State;
use crate::engine::versions::{OldState, versioned};

/// The state of a durable bird. No answer leaves the bird before the state that it could have seen
/// is committed to the nest's [store](crate::Builder::store).
///
/// Keep it in a field of the bird:
///
/// ```
/// use flock_actix::prelude::*;
///
/// #[derive(Hatch)]
/// struct Room { visits: Stored<u64> } // as last committed, or the default
///
/// #[species("room", id = u64)]
/// impl Room {
///     pub fn visit(&mut self) -> u64 {
///         *self.visits.write() += 1;
///         *self.visits.read() // the caller gets this once it is on disk
///     }
/// }
/// ```
///
/// A species that is written by hand is declared as `durable` in [`bird!`](crate::bird!), and gets its
/// state from [`Hatching::state`](crate::Hatching::state).
///
/// A *turn* is one synchronous run of the bird's code, such as a handler or the part of an actor
/// future between two awaits. All that a turn does through this handle commits together. A panic
/// undoes the turn. So does the `Err` of a method, but not that of a hand-written handler.
///
/// Answers, jobs, reminders, events and the outbox wait for the commit.
/// Whatever else the bird does, such as a call to
/// another bird or an HTTP request, happens at once: see [`run`](Self::run),
/// [`send`](Self::send) and [`committed`](Self::committed).
///
/// The whole state is encoded after each turn that writes. If it can't be encoded and read back, or
/// is larger than [`snapshot_bytes`](crate::Builder::snapshot_bytes) (1 MiB), the turn is undone,
/// and its call fails with [`CallError::NotEncodable`].
///
/// # Undoing
///
/// An undo takes back the turn's changes to the state, maps, logs, views and reminders. It also takes back
/// its jobs, outbox messages and events, and a deletion. Plain fields keep their changes, unless the bird
/// has panicked.
///
/// Keep caches in plain fields, and not in `#[serde(skip)]` fields of the state. An undo decodes the
/// earlier state anew, so skipped fields get their defaults.
///
/// Timers and messages that an undone method has given to `ctx` still run. Exceeding a limit never grounds
/// a bird. If a hand-written handler or a timer exceeds one, the bird hatches again.
///
/// # Hand-written handlers
///
/// A `ResponseFuture` has one turn. A `ResponseActFuture` or an `AtomicResponse` has several, and each
/// commits by itself. The answer waits for the state at the future's end.
///
/// A stored map or log that `hatch` doesn't ask for stays as it is, and health reports it.
///
/// If a handler of several turns fails with `Crashed` or `Interrupted`, its last turn isn't stored, but
/// earlier ones may be.
///
/// A future that holds the guard of `write()` across an await keeps its turn open. The bird's other
/// messages and answers wait until the guard is dropped, and the nest logs a warning.
///
/// The answer to a message sent to `ctx.address()` doesn't wait for the commit. A `ResponseFuture` or
/// `ResponseActFuture` that an undone turn has woken directly, as in a long poll, fails with that turn.
pub struct Stored<T> {
    value: Rc<RefCell<T>>,
    pub(in crate::durable) turns: Rc<Turns>,
    pub(crate) entry: Arc<BirdEntry>,
}

impl Hatching {
    /// Returns the state of a durable bird as it was last committed, or `T::default()` for a new
    /// bird. The state has version 1, unless `T` is [`Versioned`](crate::state::Versioned).
    ///
    /// Fields are stored by name, so a new field only needs `#[serde(default)]`. A field that `T` lacks stays
    /// in the store, unless it is in [`DROPPED_FIELDS`](crate::Bird::DROPPED_FIELDS). For other changes of `T`, raise its version.
    ///
    /// # Errors
    /// The stored state isn't a `T`, has a higher version, or seems to have a
    /// [renamed](crate::Bird::REFUSES_RENAMES) field. It stays untouched, and calls fail
    /// with [`NotHatched`](CallError::NotHatched). It is also an error to call this twice in one
    /// `hatch`, or for a species that isn't durable.
    pub fn state<T>(&self) -> anyhow::Result<Stored<T>>
    where
        T: Serialize + DeserializeOwned + Default + 'static,
    {
        let state = self.state_with(versioned::version_of::<T>()?, |old| match old {
            None => Ok(T::default()),
            Some(migrated) => migrated.decode_encodable(),
        })?;
        if state.turns.parts().state.unknown.is_some() {
            let default = codec::fingerprint(&T::default());
            let is_default = codec::fingerprint(&*state.read()) == default;
            state
                .turns
                .parts()
                .state
                .unknown
                .iter_mut()
                .for_each(|unknown| unknown.watch_for_reset(default, is_default));
        }
        Ok(state)
    }

    /// Like [`state`](Self::state), for a state with this `version`. If the store has no such state,
    /// `make` makes it: from `None` for a new bird, or from the state of a lower version. Version 0 is
    /// the [snapshot](crate::in_memory::Migrate) of a bird that has moved here while its species became durable.
    ///
    /// If `T` is [`Versioned`](crate::state::Versioned), `version` must be its version. The type then upgrades
    /// itself, and `make` is called only for a new bird.
    ///
    /// An upgraded state is committed at once, unless it can be [downgraded](crate::state::Versioned::downgrade). The state
    /// of a new bird on demand is committed only with its first change, so `make(None)` should depend only on the
    /// bird's arguments. It may return [`Gone`](crate::birds::Gone) to refuse the name.
    ///
    /// # Errors
    /// Those of `make`, and those of [`state`](Self::state). A state of a higher version is
    /// refused, so an older build never overwrites it.
    pub fn state_with<T>(
        &self,
        version: u32,
        make: impl FnOnce(Option<OldState>) -> anyhow::Result<T>,
    ) -> anyhow::Result<Stored<T>>
    where
        T: Serialize + DeserializeOwned + 'static,
    {
        versioned::check_version::<T>(version)?;
        let turns = self.turns()?;
        let twice = |()| anyhow!("a bird has one state; put everything into one struct");
        let limit = self.entry.home.settings.snapshot_bytes;
        let downgrader = Downgrader::of::<T>();
        let loaded = turns.parts().state.loaded().map_err(twice)?;
        self.note_type(&PayloadKind::State, ValueType::of::<T>(version));
        let value = match loaded {
            None => make(None)?,
            Some(State { version: stored, value })
                if stored > version && !planted(Bug::MisreadVersions) =>
            {
                self.entry.note_unread(
                    &PayloadKind::State,
                    || codec::with_version(stored, value),
                    None,
                );
                bail!(
                    "its stored state has version {stored}, but this build knows only version \
                 {version}; deploy the newer build. As a last resort, which can lose changes, run \
                 `flockctl undo-upgrade`"
                )
            }
            Some(stored) => {
                let old = OldState::new(stored.clone(), self.decoder()?);
                let loss = old.loss();
                let with_version = || codec::with_version(stored.version, stored.value.clone());
                let value = if stored.version == version {
                    let note = || self.entry.note_unread(&PayloadKind::State, with_version, None);
                    old.decode_encodable().inspect_err(|_| note())?
                } else {
                    versioned::upgrade(old, |old| make(Some(old)))?
                };
                match self.round_trip(downgrader, &value, (stored.version, &stored.value)) {
                    _ if stored.version == version => {}
                    Some(RoundTrip::Same) => {}
                    Some(RoundTrip::Changed) => turns.parts().copies.watch_state(),
                    Some(RoundTrip::NoDowngrade) | None => turns.change(|parts, turn| {
                        parts.copies.before_upgrade();
                        parts.state.write(turn);
                    }),
                }
                let mut loss = loss.take();
                if stored.version == version && loss.may_have_unknown {
                    let unknown = self.decoder()?.unknown_fields(&stored.value, &value, &mut loss);
                    self.note_unknown(&PayloadKind::State, with_version, unknown.as_ref(), &loss);
                    let mut kept = None;
                    self.keep_unknown(&mut kept, (STATE_KEY, unknown), version)?;
                    turns.parts().state.unknown = kept;
                }
                self.report_drops(&loss);
                if loss.drops_a_field() {
                    turns.parts().copies.watch_state();
                }
                value
            }
        };
        codec::refuse_inner_versions(&value).map_err(anyhow::Error::msg)?;
        let value = Rc::new(RefCell::new(value));
        let decode = self.decoder_for_undoing(false);
        turns.parts().state.attach(Typed {
            value: value.clone(),
            version,
            max_bytes: limit,
            decode,
            downgrader,
        });
        Ok(Stored { value, turns, entry: self.entry.clone() })
    }

    pub(in crate::durable) fn decoder(&self) -> anyhow::Result<Decoder> {
        let species = self.entry.species().context("this nest doesn't know the bird's species")?;
        Ok(self.entry.home.decoder(species.fields))
    }

    /// Registers the type of a stored value, so that this nest can tell other builds whether it can read such values.
    pub(in crate::durable) fn note_type(&self, part: &PayloadKind, value_type: ValueType) {
        self.entry.species().into_iter().for_each(|species| species.types.note(part, value_type));
    }

    /// If a stored value has a field that this build doesn't know, records the value, because another build may be
    /// able to read all of it.
    pub(super) fn note_unknown(
        &self,
        part: &PayloadKind,
        stored: impl FnOnce() -> Bytes,
        unknown: Option<&Unknown>,
        loss: &Loss,
    ) {
        if unknown.is_some() || !loss.fields.is_empty() {
            self.entry.note_unread(part, stored, unknown);
        }
    }

    /// Adds the unknown fields of the value with this key to those that later turns put back.
    pub(super) fn keep_unknown(
        &self,
        kept: &mut Option<Box<UnknownFields>>,
        (key, unknown): (Bytes, Option<Unknown>),
        version: u32,
    ) -> anyhow::Result<()> {
        let Some(unknown) = unknown else { return Ok(()) };
        let kept = match kept {
            Some(kept) => kept,
            None => kept.insert(UnknownFields::new(self.entry.clone(), self.decoder()?, version)),
        };
        kept.add(key, unknown);
        Ok(())
    }

    pub(super) fn report_drops(&self, loss: &Loss) {
        if !loss.fields.is_empty()
            && let Some(species) = self.entry.species()
        {
            self.entry.home.dropped_fields.note(
                Fate::Dropped,
                species.name,
                self.name(),
                &loss.fields,
            );
        }
    }

    /// Downgrades a value that was just read from `stored`, and compares the result with `stored`. Flags the bird if
    /// they differ, because the upgrade has then lost something.
    pub(super) fn round_trip<T: Serialize + 'static>(
        &self,
        downgrader: Option<Downgrader>,
        value: &T,
        stored: (u32, &[u8]),
    ) -> Option<RoundTrip> {
        let downgrader = downgrader?;
        let round_trip = downgrader.round_trip(value, stored)?;
        if round_trip == RoundTrip::Changed {
            let subject = Subject::Version(downgrader.version());
            let flagged = Flagged::new(Flag::LossyUpgrade, self.name(), subject);
            self.flock.storage()?.flags.raise(flagged, self.entry.species()?.name);
        }
        Some(round_trip)
    }

    /// `None` if the species has no methods, unless it `is_needed` anyway.
    pub(super) fn decoder_for_undoing<T: DeserializeOwned + 'static>(
        &self,
        is_needed: bool,
    ) -> Option<Decode<T>> {
        let is_needed = is_needed || self.entry.species()?.has_methods;
        let plane = is_needed.then(|| self.entry.home.clone())?;
        Some(Box::new(move |bytes| plane.decode_own(bytes)))
    }

    pub(crate) fn turns(&self) -> anyhow::Result<Rc<Turns>> {
        let engine = self.engine.as_ref().context(
            "the species isn't durable; remove `in_memory` from `#[species]`, or add `durable` to `bird!`",
        )?;
        engine.turns().context("the state is available only within `hatch`")
    }
}

impl<T> Stored<T> {
    /// Returns the state for reading. A change through interior mutability, such as a `Cell`, isn't
    /// noticed.
    #[inline]
    pub fn read(&self) -> Ref<'_, T> {
        self.value.borrow()
    }

    /// Returns the state for changing. The turn commits the state, even if nothing has changed.
    #[inline]
    pub fn write(&mut self) -> RefMut<'_, T> {
        self.turns.change(|parts, turn| parts.state.write(turn));
        self.value.borrow_mut()
    }

    /// Erases the bird's state, maps, logs, arguments and reminders, and ends the bird after this turn. Its
    /// name becomes free. The messages in its outbox are still delivered. The turn is undone if the
    /// bird has a [job](Self::run) that has neither ended nor been cancelled.
    ///
    /// `ctx.stop()` also ends the bird, but keeps its state for the next bird of this name.
    pub fn delete(&mut self) {
        self.turns.change(|parts, _| parts.row.delete());
    }

    /// Resolves when this turn and all earlier ones are committed. Await it before an effect that
    /// must not happen unless the change is stored, such as an email. If the process dies in
    /// between, the effect doesn't happen; a [job](Self::run) makes sure that it does.
    ///
    /// # Errors
    /// The error that a call would get in place of its answer, such as
    /// [`NotStored`](CallError::NotStored). Within `hatch`, this always fails.
    pub fn committed(&self) -> impl Future<Output = Result<(), CallError>> + Send + use<T> {
        self.turns.committed()
    }
}

impl<T: fmt::Debug> fmt::Debug for Stored<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Stored").field(&self.value.try_borrow().ok()).finish()
    }
}
