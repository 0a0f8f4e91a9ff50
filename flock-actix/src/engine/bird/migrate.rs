//! Birds whose state moves with them to another nest.

use std::any::TypeId;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use flock_proto::Shown;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::{self, StorableValue};
use crate::base::codec::{Loss, MissingFields, Rename, ValueType};
use crate::base::runtime::panics::caught;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::decode::BindingPurpose;
use crate::cluster::delivery::field_rules::FieldRules;
use crate::cluster::delivery::payloads::{DecodeAs, Reading};
use crate::engine::bird::any_actor::{Measured, Merged};
use crate::engine::bird::{Bird, Hatching, Standby};
use crate::engine::in_flight::foreign_fields::ForeignFields;

/// A bird whose state moves with it to another nest.
///
/// Without this trait, [`hatch`](Bird::hatch) builds the bird from scratch after each move. A durable bird ignores it.
///
/// The snapshot is taken after in-flight calls finish and before any later call begins, so it
/// includes the effects of all answered calls. It may have any size. Its bird's thread encodes and decodes it, and the
/// nests send a large one in parts, between their other messages.
///
/// If the state is lost, `hatch` builds the bird instead. This happens in these cases:
///
/// - The bird crashes.
/// - Its nest dies, and the bird has no [checkpoint](Self::STANDBY).
/// - Its species [`rehatches`](crate::bird!), and another instance may have run.
/// - The snapshot can't be taken or encoded in time, or isn't sent within
///   [`leave_timeout`](crate::Builder::leave_timeout). [`Event::StateLost`](crate::watching::Event::StateLost) gives the reason.
/// - It can't be restored, and the species [discards](Bird::DISCARDS_UNREADABLE_SNAPSHOTS) such snapshots.
///
/// ```
/// # use actix::prelude::*;
/// # use flock_actix::bird; use flock_actix::birds::{Bird, Hatching}; use flock_actix::in_memory::{Migrate, SnapshotError};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Message, Serialize, Deserialize)] #[rtype(result = "u64")] struct Add(u64);
/// # struct Counter { total: u64 }
/// # impl Actor for Counter { type Context = Context<Self>; }
/// # impl Handler<Add> for Counter {
/// #     type Result = u64;
/// #     fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 { self.total += n; self.total }
/// # }
/// # impl Bird for Counter {
/// #     type Args = u64;
/// #     async fn hatch(start: u64, _: &Hatching) -> anyhow::Result<Self> { Ok(Counter { total: start }) }
/// # }
/// impl Migrate for Counter {
///     type Snapshot = u64;
///
///     fn snapshot(&mut self) -> u64 {
///         self.total
///     }
///
///     fn restore(
///         _start: u64,
///         snapshot: Result<u64, SnapshotError>,
///         _: &Hatching,
///     ) -> anyhow::Result<Self> {
///         Ok(Counter { total: snapshot? })
///     }
/// }
/// bird!(Counter as "counter" { Add });
/// # fn main() {}
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` does not implement `Migrate`",
    note = "the option `migrates` requires `impl Migrate for {Self}`"
)]
pub trait Migrate: Bird {
    /// The serializable form of the bird's state.
    ///
    /// If a snapshot of an earlier build lacks fields that have no default, Flock calls [`hatch`](Bird::hatch) once, takes
    /// their values from the snapshot of that actor, and drops it before it starts. That works for named fields, also in
    /// nested structs. A new field in a tuple, or in the elements of a collection, needs `#[serde(default)]`.
    ///
    /// A snapshot that lacks a field and has an unknown one counts as renamed, and isn't [restored](Self::restore). Give
    /// the field `#[serde(alias = "…")]`, or add the old name to [`DROPPED_FIELDS`](Bird::DROPPED_FIELDS).
    ///
    /// An instance keeps the fields that its build doesn't know, and puts them into its own snapshots. So they outlast a
    /// deploy and a rollback, but the older build doesn't update them. A field in a nested value can lose its place when
    /// that value changes, and a new variant can't be kept. A bird with either goes to a build that reads it, if one is up.
    /// [`Flock::losses`](crate::Flock::losses) and [`Event::StateLost`](crate::watching::Event::StateLost) tell of what
    /// is lost, unless it is in [`DROPPED_FIELDS`](Bird::DROPPED_FIELDS).
    type Snapshot: Serialize + DeserializeOwned;

    /// Sets when another nest receives a copy of the state (a checkpoint). By default there are no
    /// checkpoints.
    ///
    /// If the process that runs the bird dies, the bird resumes from the last checkpoint. Later
    /// changes are lost, even if callers were already answered. To prevent that, the bird can wait
    /// for a checkpoint before it answers:
    /// [`Checkpoints::checkpoint`](crate::in_memory::Checkpoints::checkpoint).
    ///
    /// Checkpoints aren't used after a panic. The state is then lost, and `hatch` builds the
    /// bird.
    const STANDBY: Standby = Standby::OFF;

    /// Set by the derive if the snapshot has all that the actor's `stopped` could flush.
    #[doc(hidden)]
    const CARRIES_ALL: bool = false;

    /// Returns the current state. It is called when the instance on this nest ends; the actor is
    /// dropped soon after. With a [`STANDBY`](Self::STANDBY) it is also called while the bird runs,
    /// so it must not take anything out of the actor.
    ///
    /// After a partition, Flock compares an instance's state with its first snapshot, to see whether it has changed.
    /// With a `STANDBY`, that snapshot is taken before the instance's
    /// first message. Without one, it is taken only while a lost nest may still be running: the actor
    /// from `hatch` is then replaced, before it starts, by one that is restored from its snapshot.
    fn snapshot(&mut self) -> Self::Snapshot;

    /// Shows the state of a running bird, so that Flock knows its size before it moves. Return
    /// anything that is encoded as the snapshot is, such as `Some(&self.players)`. The derive macro writes this.
    ///
    /// Birds with more than 1 MiB take turns to move, and answer calls until then. This is called 10 s after a hatch or a
    /// message, and five minutes after a timer or a stream has run, until the state has 8 MiB.
    ///
    /// With `None`, Flock calls [`snapshot`](Self::snapshot) if the species has a [`STANDBY`](Self::STANDBY).
    /// Otherwise that method may take the state out of the actor, so Flock learns the size only in each move.
    fn peek_snapshot(&self) -> Option<impl Serialize> {
        None::<()>
    }

    /// Builds the actor from a snapshot, in place of [`hatch`](Bird::hatch). It runs on the bird's
    /// own thread.
    ///
    /// `snapshot` is an error if the snapshot can't be decoded, for example because another build
    /// wrote it. Decode it as another type with [`SnapshotError::read`], or return the error. If the snapshot only lacks
    /// [new fields](Self::Snapshot), this is then called again with them.
    ///
    /// # Errors
    /// After an error or a panic, the bird keeps its snapshot and tries again, as after a failed `hatch`. Calls fail with
    /// [`NotHatched`](crate::calls::CallError::NotHatched) and the cause, and casts wait. The snapshot goes along in each
    /// move, and the bird moves to a build that can decode it. [`Flock::stop`](crate::Flock::stop) drops it, and so does
    /// [`DISCARDS_UNREADABLE_SNAPSHOTS`](Bird::DISCARDS_UNREADABLE_SNAPSHOTS).
    fn restore(
        args: Self::Args,
        snapshot: Result<Self::Snapshot, SnapshotError>,
        bird: &Hatching,
    ) -> anyhow::Result<Self>;

    /// Merges the state of another instance of this bird, which ran on the other side of a
    /// partition that has healed. It isn't called if the species [`rehatches`](crate::bird!).
    ///
    /// It is called once for each such instance, before [`Event::Merged`](crate::watching::Event::Merged).
    /// Both instances may have started from the same state, so take care not to count that shared
    /// part twice. For example, two counters that both started at 10 can't simply be added.
    ///
    /// # Without this method
    /// If only one instance has changed its snapshot since they parted, that state survives. If both
    /// have, one that has handled messages since then beats one that only timers and reminders have changed.
    /// Otherwise the instance on the name's owner keeps its state. The nest then warns with
    /// [`Event::StateLost`](crate::watching::Event::StateLost). If the other state wins, this instance ends as
    /// [`Superseded`](crate::birds::Ending::Superseded), and [`restore`](Self::restore) builds the next one.
    ///
    /// - The same rules apply to a state that this build can't decode, even if the species has this method.
    /// - Instances part at a checkpoint. If one has hatched anew instead, all that the other has
    ///   changed since its own `hatch` counts.
    /// - If both have changed, an instance that was frozen loses to the one that was restored from its checkpoint.
    /// - The order of a map doesn't count. A new order of a list or set beats no change, and loses to any
    ///   other change, with a warning.
    /// - A state never wins if its bird was started with other arguments. After more than 7 moves since the
    ///   parting, it counts as changed.
    /// - Without a [`STANDBY`](Self::STANDBY), an instance must end to show its snapshot. So it also ends
    ///   if both have changed, and is restored from its own state.
    fn merge(&mut self, other: Self::Snapshot) {
        drop(other);
        UNMERGED.set(Some(TypeId::of::<Self>()));
    }
}

thread_local! {
    /// The species whose default `merge` has just run. Rust can't tell whether an impl overrides a method.
    static UNMERGED: Cell<Option<TypeId>> = const { Cell::new(None) };
}

/// The error for a snapshot that can't be decoded. It holds the encoded snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the snapshot is {}", Shown(why))]
pub struct SnapshotError {
    why: String,
    bytes: Bytes,
}

impl SnapshotError {
    /// Returns the snapshot as it was received. This is normally plain MessagePack. Flock uses its
    /// own extended format only for values that MessagePack can't represent, such as `Some(None)`.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Decodes the snapshot as another type, such as the snapshot type of an earlier build. Any
    /// [`BirdRef`](crate::BirdRef) in the result is unbound: it isn't attached to a flock.
    ///
    /// # Errors
    /// The snapshot can't be decoded as this type either.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, Self> {
        codec::decode(&self.bytes)
            .map_err(|error| Self { why: error.to_string(), bytes: self.bytes.clone() })
    }
}

/// The functions that take, restore and merge the state of a bird of this species. Made by
/// [`bird!`](crate::bird!).
pub struct Migration<B> {
    /// Takes the bird's snapshot and encodes it. A panic in `snapshot` becomes an error.
    pub(crate) take: Take<B>,
    /// Encodes the state of a running bird, and returns its size.
    pub(crate) measure: fn(&Arc<DataPlane>, &mut B) -> Measured,
    /// Builds a bird from its arguments and a snapshot. A panic in `restore` becomes an error.
    pub(crate) restore: fn(&Arc<DataPlane>, &Bytes, Encoded, &Hatching) -> Result<B, String>,
    /// Whether a snapshot can't be decoded because it lacks a field. Fails if it seems to have a renamed one.
    pub(crate) lacks_field: fn(&Arc<DataPlane>, &Encoded) -> Result<bool, String>,
    /// Adds those fields to a snapshot, from a bird that has just hatched.
    pub(crate) fill: Fill<B>,
    /// Merges a snapshot into a running bird. A panic in `merge` isn't caught here: it crashes the
    /// bird.
    pub(crate) merge: fn(&Arc<DataPlane>, &mut B, Bytes) -> Result<Merged, String>,
    /// When another nest receives a checkpoint of the bird.
    pub(crate) standby: Standby,
    pub(crate) carries_all: bool,
    pub(crate) snapshot: ValueType,
}

type Take<B> =
    fn(&Arc<DataPlane>, &mut B, Option<&mut ForeignFields>) -> Result<StorableValue, String>;
type Fill<B> = fn(&Arc<DataPlane>, &Encoded, &mut B) -> Result<Encoded, String>;

/// A snapshot that is to be restored.
#[derive(Clone, Default)]
pub(crate) struct Encoded {
    pub(crate) bytes: Bytes,
    /// The fields that its writer has only kept for another build. None of them can be the old name of a new field.
    pub(crate) foreign_fields: BTreeSet<String>,
}

impl<B> fmt::Debug for Migration<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Migration")
    }
}

impl<B> Migration<B> {
    /// Whether a species with these functions has standby checkpoints.
    pub const fn has_checkpoints(migration: &Option<Self>) -> bool {
        matches!(migration, Some(migration) if migration.standby.is_on())
    }
}

impl<B: Migrate> Migration<B> {
    /// Compiles only for a species that implements [`Migrate`].
    pub const fn exists() -> bool {
        true
    }

    /// The functions for a species that implements [`Migrate`].
    pub const fn new() -> Self {
        Self {
            take: take::<B>,
            measure: measure::<B>,
            restore: restore::<B>,
            lacks_field: lacks_field::<B>,
            fill: fill::<B>,
            merge: merge::<B>,
            standby: B::STANDBY,
            carries_all: B::CARRIES_ALL,
            snapshot: ValueType::of::<B::Snapshot>(1),
        }
    }
}

impl<B: Migrate> Default for Migration<B> {
    fn default() -> Self {
        Self::new()
    }
}

fn take<B: Migrate>(
    plane: &Arc<DataPlane>,
    bird: &mut B,
    foreign_fields: Option<&mut ForeignFields>,
) -> Result<StorableValue, String> {
    let encode = || {
        let snapshot = bird.snapshot();
        let mut encoded = codec::encode_snapshot(&snapshot)?;
        if let Some(fields) = foreign_fields {
            let foreign_fields = fields.names();
            let is_readable = |bytes: &Bytes| {
                let foreign_fields = foreign_fields.clone();
                read_to_restore::<B>(plane, &Encoded { bytes: bytes.clone(), foreign_fields })
                    .is_ok()
            };
            encoded.bytes = fields.add_to(&snapshot, encoded.bytes, is_readable);
        }
        Ok::<_, String>(encoded)
    };
    match plane.bound(BindingPurpose::Encoding, || caught(encode)) {
        Ok(Ok(kept)) => Ok(kept),
        Ok(Err(why)) => Err(format!("its snapshot can't be encoded: {why}")),
        Err(panic) => Err(format!("taking its snapshot {panic}")),
    }
}

fn measure<B: Migrate>(plane: &Arc<DataPlane>, bird: &mut B) -> Measured {
    let encode = || {
        let peeked = bird.peek_snapshot().map(|state| codec::encoded_size(&state));
        peeked.or_else(|| B::STANDBY.is_on().then(|| codec::encoded_size(&bird.snapshot())))
    };
    match plane.bound(BindingPurpose::Measuring, || caught(encode)) {
        Ok(size) => size,
        Err(panic) => Some(Err(format!("it {panic}"))),
    }
}

/// Also returns the fields that the snapshot's type lacks.
fn read<B: Migrate>(
    plane: &Arc<DataPlane>,
    bytes: Bytes,
    refuses_renames: bool,
) -> Result<(B::Snapshot, Loss), SnapshotError> {
    let mut slot = None;
    let rules = FieldRules { refuses_renames, ..super::field_rules::of::<B>() };
    match DecodeAs::Snapshot(&rules).decode(Some(plane), &bytes, &mut slot) {
        Reading::Whole => Ok((codec::filled(slot), Loss::default())),
        Reading::Partial(loss) => Ok((codec::filled(slot), *loss)),
        Reading::Renamed(why) => Err(SnapshotError { why, bytes }),
        Reading::Unreadable(error) => Err(SnapshotError { why: error.to_string(), bytes }),
    }
}

/// Refuses a snapshot that seems to have a renamed field.
fn read_to_restore<B: Migrate>(
    plane: &Arc<DataPlane>,
    state: &Encoded,
) -> Result<(B::Snapshot, Loss), SnapshotError> {
    let strict = read::<B>(plane, state.bytes.clone(), true);
    if strict.is_ok() || state.foreign_fields.is_empty() {
        return strict;
    }
    let is_foreign = |rename: &Rename| rename.from.is_subset(&state.foreign_fields);
    match read::<B>(plane, state.bytes.clone(), false) {
        Ok((snapshot, loss)) if loss.rename.as_ref().is_some_and(is_foreign) => {
            Ok((snapshot, loss))
        }
        _ => strict,
    }
}

fn restore<B: Migrate>(
    plane: &Arc<DataPlane>,
    args: &Bytes,
    state: Encoded,
    hatching: &Hatching,
) -> Result<B, String> {
    let args = super::field_rules::decode_args::<B>(plane, args)?;
    let snapshot = read_to_restore::<B>(plane, &state).map(|(snapshot, loss)| {
        if loss.may_have_unknown {
            let rules = super::field_rules::of::<B>();
            hatching.entry.note_snapshot(rules, &state.bytes, &snapshot, loss);
        }
        snapshot
    });
    // The error's `Display` is user code and may panic, so it runs within `caught`, too.
    let restored = || B::restore(args, snapshot, hatching).map_err(|error| format!("{error:#}"));
    plane
        .bound(BindingPurpose::Restoring, || caught(restored))
        .unwrap_or_else(|panic| Err(format!("restoring it {panic}")))
}

fn with_missing_fields<B: Migrate, T>(
    plane: &DataPlane,
    state: &Encoded,
    look: impl FnOnce(MissingFields<'_>) -> T,
) -> T {
    let allows_renames = plane.settings.allow_renames.iter().any(|name| name == B::SPECIES);
    let foreign = state.foreign_fields.iter().map(String::as_str);
    let declared: Vec<_> = B::DROPPED_FIELDS.iter().copied().chain(foreign).collect();
    let declared = (!allows_renames).then_some(&declared[..]);
    look(MissingFields { value_type: ValueType::of::<B::Snapshot>(1), declared })
}

fn lacks_field<B: Migrate>(plane: &Arc<DataPlane>, state: &Encoded) -> Result<bool, String> {
    let first = || with_missing_fields::<B, _>(plane, state, |fields| fields.first(&state.bytes));
    plane.bound(BindingPurpose::Decoding, first).map(|name| name.is_some())
}

fn fill<B: Migrate>(
    plane: &Arc<DataPlane>,
    state: &Encoded,
    new: &mut B,
) -> Result<Encoded, String> {
    let fill = || {
        with_missing_fields::<B, _>(plane, state, |fields| {
            fields.fill(&state.bytes, &new.snapshot())
        })
    };
    let bytes = plane
        .bound(BindingPurpose::Encoding, || caught(fill))
        .unwrap_or_else(|panic| Err(format!("taking a snapshot {panic}")))?;
    Ok(Encoded { bytes: bytes.into(), foreign_fields: state.foreign_fields.clone() })
}

fn merge<B: Migrate>(plane: &Arc<DataPlane>, bird: &mut B, state: Bytes) -> Result<Merged, String> {
    // A state that can't be decoded may still be the only one with changes.
    let Ok((other, loss)) = read::<B>(plane, state, false) else { return Ok(Merged::No) };
    UNMERGED.set(None);
    bird.merge(other);
    if UNMERGED.take() == Some(TypeId::of::<B>()) {
        return Ok(Merged::No);
    }
    plane.note_ignored_fields(&format!("a merged snapshot of species {}", B::SHOWN_AS), &loss);
    Ok(Merged::BySpecies)
}

#[cfg(test)]
mod tests {
    use crate::engine::bird::migrate::*;

    #[test]
    fn a_snapshot_of_an_earlier_build_can_be_read_as_its_type() {
        let old = Some(Some(("wren".to_owned(), 7)));
        for encode in [codec::encode_plainly, codec::encode] {
            let bytes = Bytes::from(encode(&old).expect("the value can be encoded"));
            let error = SnapshotError { why: String::new(), bytes };
            assert_eq!(error.read().as_ref(), Ok(&old));
            assert!(error.read::<u8>().is_err_and(|error| error.to_string().contains("`u8`")));
        }
    }
}
