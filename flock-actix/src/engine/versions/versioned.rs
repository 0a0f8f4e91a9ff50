//! [`Versioned`]: the version and upgrade of a stored type.
//!
//! `Hatching::state` takes any serde type, and generic code can't ask whether a type implements a
//! trait. So each impl is registered when the program loads, and is found by its `TypeId`.

use std::any::{Any, TypeId, type_name};
use std::cmp::Ordering;

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::codec::{self, Loss};
use crate::base::runtime::panics::caught;
use crate::cluster::delivery::field_rules::{Decoder, RejectedValue};
use crate::engine::versions::OldState;
use crate::engine::versions::state::State;

/// The version of a [state](crate::Stored), of a [map](crate::state::StoredMap)'s values or of a bird's
/// arguments, and how to upgrade older ones. A type without this trait has version 1.
///
/// ```
/// use flock_actix::state::{OldState, Versioned, versioned};
/// # use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct ProfileV1 { name: String }
///
/// #[derive(Serialize, Deserialize)]
/// struct Profile { names: Vec<String> }
///
/// #[versioned]
/// impl Versioned for Profile {
///     const VERSION: u32 = 2;
///
///     fn upgrade(old: OldState) -> anyhow::Result<Self> {
///         Ok(Profile { names: vec![old.decode::<ProfileV1>()?.name] })
///     }
///
///     fn downgrade(&self) -> Option<ProfileV1> {
///         let [name] = &self.names[..] else { return None };
///         Some(ProfileV1 { name: name.clone() })
///     }
/// }
/// # fn main() {}
/// ```
///
/// It applies wherever the state is read: in a derived or hand-written `hatch`, and in
/// [`Flock::stored_state`](crate::Flock::stored_state). Only a whole value has a version. So such a
/// type is refused as a field, as a key, in a job, in a reminder and in an outbox, and so is a state such
/// as `Option<Profile>`. Calls, answers and events carry no version.
///
/// In place of `Option<Profile>`, give the version to `struct State(Option<Profile>)`, which has the same
/// bytes. The items of a log are upgraded as a state is. Stored answers and the rows of views are read
/// without an upgrade.
pub trait Versioned: Registered + Sized + 'static {
    /// The version with which this build stores the state, from 1. A state of a higher version is
    /// refused, so an older build never overwrites it.
    const VERSION: u32;

    /// Makes the state from one of any lower [version](OldState::version). Version 0 is the
    /// [snapshot](crate::in_memory::Migrate) of a bird whose species has become durable.
    ///
    /// This may run many times for one value, and should give the same result each time. The
    /// [check](crate::check::Verdict::Varying) tests that.
    ///
    /// # Errors
    /// After an error, the stored state stays untouched, and the bird doesn't hatch.
    fn upgrade(old: OldState) -> anyhow::Result<Self>;

    /// Returns the value as the type of the previous version, or `None` if it doesn't fit.
    ///
    /// While a type has this function, each value that fits is stored in the previous version. So the
    /// previous build can run the bird, and a rollback is an ordinary deploy. A value *fits* if
    /// [`upgrade`](Self::upgrade) makes the same value of the result again. Any other value is stored in
    /// this version, and its bird is [flagged](crate::watching::Flag::Stranded).
    ///
    /// Remove the function in a later release, when you no longer need the rollback.
    ///
    /// Values are compared in their encoded form, in which the order of a map or a `HashSet` doesn't count. A
    /// value doesn't fit if `downgrade` or `upgrade` panics for it. An entry of a map changes its stored
    /// version only when its bird writes it.
    ///
    /// `downgrade` has a cost. Each write also downgrades and upgrades the value, and encodes it several times.
    ///
    /// If a stored value is upgraded, and `downgrade` doesn't give that value back, one of the two functions
    /// loses data. The check fails for such a *lossy upgrade*. A nest that meets one flags the bird, and keeps
    /// a copy of the old value.
    fn downgrade(&self) -> Option<impl Serialize + DeserializeOwned> {
        None::<()>
    }
}

/// Implemented by `#[versioned]`, so that nobody can forget the attribute.
#[diagnostic::on_unimplemented(
    message = "Flock wouldn't find the version of `{Self}`",
    label = "put `#[flock_actix::state::versioned]` on this `impl`"
)]
pub trait Registered {}

/// An impl of [`Versioned`] with the type erased.
#[derive(Debug)]
pub struct StateType {
    id: TypeId,
    pub(super) name: fn() -> &'static str,
    pub(super) version: u32,
    /// A hash of the impl, without `downgrade`.
    code: u64,
    pub(super) upgrade: fn(OldState) -> anyhow::Result<Box<dyn Any>>,
    pub(super) downgrade: Option<Downgrade>,
}

/// [`Versioned::downgrade`] with the types erased.
#[derive(Clone, Copy, Debug)]
pub(super) struct Downgrade {
    pub(super) encode: fn(&dyn Any) -> Option<Bytes>,
    /// Whether the result equals the value in these bytes.
    pub(super) gives: fn(&dyn Any, &[u8]) -> bool,
}

inventory::collect!(StateType);

impl StateType {
    /// Erases the type.
    pub const fn of<T: Versioned>(code: u64) -> Self {
        Self {
            id: TypeId::of::<T>(),
            name: type_name::<T>,
            version: T::VERSION,
            code,
            upgrade: |old| Ok(Box::new(T::upgrade(old)?)),
            downgrade: None,
        }
    }

    /// Erases a type whose impl has `downgrade`.
    pub const fn with_downgrade<T: Versioned>(code: u64) -> Self {
        // Both sides are compared as that type, so that a field with a default makes no difference.
        fn equals<Old: Serialize + DeserializeOwned>(old: &Old, bytes: &[u8]) -> bool {
            let stored =
                codec::decode::<Old>(bytes).ok().and_then(|stored| codec::fingerprint(&stored));
            stored.is_some() && stored == codec::fingerprint(old)
        }
        let downgrade = Downgrade {
            encode: |new| codec::encode_args("", &new.downcast_ref::<T>()?.downgrade()?).ok(),
            gives: |new, bytes| {
                new.downcast_ref().and_then(T::downgrade).is_some_and(|old| equals(&old, bytes))
            },
        };
        Self { downgrade: Some(downgrade), ..Self::of::<T>(code) }
    }

    pub(super) fn find<T: 'static>() -> Option<&'static Self> {
        inventory::iter::<Self>().find(|known| known.id == TypeId::of::<T>())
    }

    /// Whether this type is a parameter or an element of the type with this name.
    fn is_inside(&self, outer: &str) -> bool {
        outer.match_indices((self.name)()).any(|(at, name)| {
            outer[..at].ends_with(['<', '(', '[', ' '])
                && outer[at + name.len()..].starts_with(['>', ')', ']', ',', ';'])
        })
    }
}

pub(crate) fn version_of<T: 'static>() -> anyhow::Result<u32> {
    if let Some(own) = StateType::find::<T>() {
        return Ok(own.version);
    }
    let outer = type_name::<T>();
    match inventory::iter::<StateType>().find(|known| known.is_inside(outer)) {
        None => Ok(1),
        Some(inner) => bail!(
            "the version of `{}` doesn't apply to the state `{outer}`; wrap the state in a struct \
             with one unnamed field, and implement `Versioned` for that",
            (inner.name)()
        ),
    }
}

/// A hash of the code that upgrades the type `T`, if there is anything to upgrade.
pub(crate) fn code_of<T: 'static>() -> Option<u64> {
    StateType::find::<T>().filter(|own| own.version > 1).map(|own| own.code)
}

pub(crate) fn check_version<T: 'static>(version: u32) -> anyhow::Result<()> {
    let own = StateType::find::<T>().map_or(version, |own| own.version);
    let name = type_name::<T>();
    ensure!(own == version, "`{name}` has version {own}, not {version}; pass its `VERSION`");
    Ok(())
}

pub(crate) fn upgrade<T: 'static>(
    old: OldState,
    otherwise: impl FnOnce(OldState) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let Some(own) = StateType::find::<T>() else { return otherwise(old) };
    Ok(*(own.upgrade)(old)?.downcast().ok().context("the upgrade has returned another type")?)
}

/// Reads a state of any version without its bird.
pub(crate) fn read<T: 'static>(
    state: OldState,
    decode: fn(&OldState) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let stored = state.version();
    let own = version_of::<T>()?;
    ensure!(
        stored <= own,
        "it has version {stored}, but `{}` has version {own}; deploy the newer build, or move the \
         version from `state_with` to `Versioned`",
        type_name::<T>()
    );
    if stored == own { decode(&state) } else { upgrade(state, |migrated| decode(&migrated)) }
}

/// Reads a map's value or a bird's arguments, and upgrades them in memory. The error has the remedy.
pub(crate) fn decode<T: Serialize + DeserializeOwned + 'static>(
    decoder: &Decoder,
    bytes: &[u8],
) -> Result<(T, Loss), RejectedValue> {
    let (version, bytes) = codec::split_version(bytes);
    let own = codec::own_version::<T>().unwrap_or(1);
    let with_version = |why: String| format!("it is stored with version {version}, and {why}");
    let (value, loss) = match version.cmp(&own) {
        Ordering::Equal => decoder.read(bytes).map_err(|rejected| match rejected {
            RejectedValue::Unreadable(why) => RejectedValue::Unreadable(format!(
                "{why}; give a new field `#[serde(default)]` and a renamed one \
                 `#[serde(rename = \"its old name\")]`, or upgrade the type with `Versioned`. After a \
                 rollback, deploy the newer build again"
            )),
            renamed @ RejectedValue::Renamed(_) => renamed,
        })?,
        Ordering::Greater => {
            let why = format!(
                "this build knows only version {own}; deploy the newer build, or for an entry run \
                 `flockctl undo-upgrade` with `--map`"
            );
            return Err(RejectedValue::Unreadable(with_version(why)));
        }
        Ordering::Less => {
            let old = State { version, value: Bytes::copy_from_slice(bytes) };
            let old = OldState::new(old, decoder.clone());
            let loss = old.loss();
            // The error's `Display` is user code and may panic, so it runs within `caught`, too.
            let run = || {
                upgrade(old, |old| old.decode_encodable()).map_err(|error| {
                    let why = with_version(format!("its upgrade has failed: {error:#}"));
                    match error.downcast_ref() {
                        Some(RejectedValue::Renamed(_)) => RejectedValue::Renamed(why),
                        _ => RejectedValue::Unreadable(why),
                    }
                })
            };
            let panicked = |panic| RejectedValue::Unreadable(with_version(format!("its upgrade {panic}")));
            (caught(run).map_err(panicked)??, loss.take())
        }
    };
    codec::refuse_inner_versions(&value).map_err(RejectedValue::Unreadable)?;
    Ok((value, loss))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crate::engine::versions::versioned::*;

    struct Wallet;
    struct WalletId;

    /// Rust doesn't promise the text of `type_name`, and stable Rust has no other way to list the
    /// parameters of a type.
    #[test]
    fn the_names_of_types_still_show_their_parameters_and_elements() {
        let wallet = StateType {
            id: TypeId::of::<Wallet>(),
            name: type_name::<Wallet>,
            version: 2,
            code: 0,
            upgrade: |_| bail!("there is nothing to upgrade"),
            downgrade: None,
        };
        let outer = [
            type_name::<Option<Wallet>>(),
            type_name::<BTreeMap<u8, Vec<Wallet>>>(),
            type_name::<(Wallet, u8)>(),
            type_name::<[Wallet; 2]>(),
            type_name::<Box<[Wallet]>>(),
        ];
        for name in outer {
            assert!(wallet.is_inside(name), "{name}");
        }
        assert!(!wallet.is_inside(type_name::<Vec<WalletId>>()));
    }
}
