//! [`Versioned`]: the version and upgrade of a state's type.
//!
//! `Hatching::state` takes any serde type, and generic code can't ask whether a type implements a
//! trait. So each impl is registered when the program loads, and is found by its `TypeId`.

use std::any::{Any, TypeId, type_name};

use anyhow::{Context as _, bail, ensure};

use crate::bird::OldState;

/// The version of a [state](crate::Stored)'s type, and how to upgrade older states. A type without
/// this trait has version 1.
///
/// ```
/// use flock_actix::{OldState, Versioned, versioned};
/// # use serde::{Deserialize, Serialize};
///
/// #[derive(Deserialize)]
/// struct ProfileV1 { name: String }
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Profile { names: Vec<String> }
///
/// #[versioned]
/// impl Versioned for Profile {
///     const VERSION: u32 = 2;
///
///     fn upgrade(old: OldState) -> anyhow::Result<Self> {
///         Ok(Profile { names: vec![old.decode::<ProfileV1>()?.name] })
///     }
/// }
/// # fn main() {}
/// ```
///
/// It applies wherever the state is read: in a derived or hand-written `hatch`, and in
/// [`Flock::stored_state`](crate::Flock::stored_state). Only the whole state has a version, not its
/// fields or the values of a map. A state such as `Option<Profile>` is refused for that reason.
pub trait Versioned: Registered + Sized + 'static {
    /// The version with which this build stores the state, from 1. A state of a higher version is
    /// refused, so an older build never overwrites it.
    const VERSION: u32;

    /// Makes the state from one of any lower [version](OldState::version). Version 0 is the
    /// [snapshot](crate::Migrate) of a bird whose species has become durable.
    ///
    /// A hatching bird commits the result at once. `Flock::stored_state` doesn't, so this may run
    /// several times for one state.
    ///
    /// # Errors
    /// After an error, the stored state stays untouched, and the bird doesn't hatch.
    fn upgrade(old: OldState) -> anyhow::Result<Self>;
}

/// Implemented by `#[versioned]`, so that nobody can forget the attribute.
#[diagnostic::on_unimplemented(
    message = "Flock wouldn't find the version of `{Self}`",
    label = "put `#[flock_actix::versioned]` on this `impl`"
)]
pub trait Registered {}

/// An impl of [`Versioned`] with the type erased.
#[derive(Debug)]
pub struct StateType {
    id: TypeId,
    name: fn() -> &'static str,
    version: u32,
    upgrade: fn(OldState) -> anyhow::Result<Box<dyn Any>>,
}

inventory::collect!(StateType);

impl StateType {
    /// Erases the type.
    pub const fn of<T: Versioned>() -> Self {
        Self {
            id: TypeId::of::<T>(),
            name: type_name::<T>,
            version: T::VERSION,
            upgrade: |old| Ok(Box::new(T::upgrade(old)?)),
        }
    }

    fn find<T: 'static>() -> Option<&'static Self> {
        inventory::iter::<Self>().find(|it| it.id == TypeId::of::<T>())
    }

    /// Whether this type is a parameter or an element of the type with this name.
    fn is_inside(&self, outer: &str) -> bool {
        outer.match_indices((self.name)()).any(|(at, name)| {
            outer[..at].ends_with(['<', '(', '[', ' '])
                && outer[at + name.len()..].starts_with(['>', ')', ']', ',', ';'])
        })
    }
}

/// The version of states of the type `T`.
pub(crate) fn version_of<T: 'static>() -> anyhow::Result<u32> {
    if let Some(own) = StateType::find::<T>() {
        return Ok(own.version);
    }
    let outer = type_name::<T>();
    match inventory::iter::<StateType>().find(|it| it.is_inside(outer)) {
        None => Ok(1),
        Some(inner) => bail!(
            "the version of `{}` doesn't apply to the state `{outer}`; wrap the state in a struct \
             with one unnamed field, and implement `Versioned` for that",
            (inner.name)()
        ),
    }
}

/// Refuses a version that contradicts the type's own.
pub(super) fn check_version<T: 'static>(version: u32) -> anyhow::Result<()> {
    let (own, name) = (StateType::find::<T>().map_or(version, |it| it.version), type_name::<T>());
    ensure!(own == version, "`{name}` has version {own}, not {version}; pass its `VERSION`");
    Ok(())
}

/// Upgrades a state by its type's [`Versioned`], or else by `otherwise`.
pub(super) fn upgrade<T: 'static>(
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
    let (stored, own) = (state.version(), version_of::<T>()?);
    ensure!(
        stored <= own,
        "it has version {stored}, but `{}` has version {own}; deploy the newer build, or move the \
         version from `state_with` to `Versioned`",
        type_name::<T>()
    );
    if stored == own { decode(&state) } else { upgrade(state, |migrated| decode(&migrated)) }
}
