//! What the output of `#[species]` and `#[derive(Hatch)]` uses to decide by type, which a macro can't.
//! Several traits exist only for the text of their compiler error.
//!
//! - `at_once`: recognises the handlers that return their answer.
//! - `cells`: the types that `&self` can't change.
//! - `error_text`: finds the `Err` in what a method returns.
//! - `notice`: the messages that Flock itself sends to a method.
//! - `unit_as_empty`: lets a message without arguments gain some.

mod at_once;
mod cells;
mod error_text;
mod notice;
mod unit_as_empty;

use std::any::TypeId;
use std::fmt::Display;
use std::marker::PhantomData;
use std::str::FromStr;

use actix::dev::ContextFut;
use actix::{Context, Message, Supervised};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::engine::bird::by_id::ById;
pub use crate::engine::bird::expansion::cells::WithoutCells;
pub use crate::engine::bird::expansion::error_text::{ByDebug, ByDisplay, ByName, NoError, Output};
pub use crate::engine::bird::expansion::notice::{CheckNotice, Notice, NoticeOutput};
pub use crate::engine::bird::expansion::unit_as_empty::UnitAsEmpty;
use crate::engine::bird::fields::{FromHatching, Hatch, Part};
use crate::engine::bird::message_handler::Restart;
use crate::engine::bird::migrate::{Migrate, Migration};
use crate::engine::bird::on_demand::{Demand, OnDemand};
use crate::engine::durability::{JobType, StoredField, StoredPart};
use crate::engine::versions::downgrade;
use crate::store::Capabilities;

/// Finds out which traits a concrete type implements. An inherent constant takes precedence over that
/// of [`Otherwise`], if its bound is met.
#[derive(Debug)]
pub struct Probe<T>(PhantomData<T>);

impl<T: Message> Probe<T> {
    /// The type is an actix message.
    pub const IS_MESSAGE: bool = true;
}

impl<T: Serialize + DeserializeOwned + Send> Probe<T> {
    /// The type can be sent to a caller.
    pub const IS_ANSWER: bool = true;
}

impl<T: FromHatching> Probe<T> {
    /// What a field of this type is to its bird.
    pub const PART: Part = T::PART;
    /// What such a field keeps in the store.
    pub const STORED: Option<StoredPart> = T::STORED;
    /// Whether such a field can change, and isn't stored.
    pub const IS_PLAIN: bool = T::IS_PLAIN;
}

impl<T: Hatch> Probe<T> {
    /// What the bird's fields need of the store.
    pub const NEEDS: Capabilities = T::FIELDS_NEED;
    /// What they keep there.
    pub const STORED_FIELDS: &'static [StoredField] = T::FIELDS_STORE;
    /// Whether one of them can change, and isn't stored.
    pub const HAS_PLAIN_FIELDS: bool = T::FIELDS_ARE_PLAIN;
    /// Whether such a field may even change through `&self`.
    pub const MAY_HAVE_CELLS: bool = T::FIELDS_MAY_HAVE_CELLS;
}

impl<T: WithoutCells> Probe<T> {
    /// The type can't change through a shared reference.
    pub const IS_WITHOUT_CELLS: bool = true;
}

impl<T: Copy> Probe<T> {
    /// Such a type owns no cell.
    pub const IS_COPY: bool = true;
}

impl<B: OnDemand> Probe<B> {
    /// How a call starts a bird of this species.
    pub const DEMAND: Option<Demand> = Some(Demand(|name| {
        <B as OnDemand>::args(name).map(|args| downgrade::encode(B::SPECIES, &args))
    }));
}

impl<T: Migrate> Probe<T> {
    /// How the species takes its state along when it moves.
    pub const MIGRATION: Option<Migration<T>> =
        if T::DURABLE { None } else { Some(Migration::new()) };
}

impl<T: Supervised<Context = Context<T>>> Probe<T> {
    /// Has no fallback, so it compiles only for a supervised actor.
    pub const IS_SUPERVISED: bool = true;
    /// How the actor restarts when it has stopped itself.
    pub const RESTART: Option<Restart> = Some(|future| {
        let future = future.downcast_mut::<ContextFut<T, Context<T>>>();
        future.expect("a species restarts only its own actors").restart();
    });
}

impl<T: ById> Probe<T> {
    /// What precedes the id in a bird's name.
    pub const ID_PREFIX: Option<&'static str> = Some(T::PREFIX);
}

impl<T, E> Probe<Result<T, E>> {
    /// The type is a `Result`.
    pub const IS_RESULT: bool = true;
}

/// The constants of a [`Probe`] whose type lacks the trait.
pub trait Otherwise<T> {
    /// For all types but `Result`.
    const IS_RESULT: bool = false;
    /// For a handler whose answer may come later.
    const ANSWERS_AT_ONCE: bool = false;
    /// Without `Message`.
    const IS_MESSAGE: bool = false;
    /// Without serde's traits or `Send`.
    const IS_ANSWER: bool = false;
    /// Without `FromHatching`.
    const PART: Part = Part::Other;
    /// Without `FromHatching`.
    const STORED: Option<StoredPart> = None;
    /// For all types but `StoredLog`.
    const LOG: Option<StoredPart> = None;
    /// Without `Hatch`.
    const STORED_FIELDS: &'static [StoredField] = &[];
    /// Without `Hatch`.
    const NEEDS: Capabilities = Capabilities::NONE;
    /// Without `Hatch`.
    const HAS_PLAIN_FIELDS: bool = true;
    /// Without `Hatch`.
    const MAY_HAVE_CELLS: bool = true;
    /// Without `WithoutCells`.
    const IS_WITHOUT_CELLS: bool = false;
    /// Without `Copy`.
    const IS_COPY: bool = false;
    /// Without `FromHatching`.
    const IS_PLAIN: bool = true;
    /// Without `OnDemand`.
    const DEMAND: Option<Demand> = None;
    /// Without `Migrate`.
    const MIGRATION: Option<Migration<T>> = None;
    /// Without `Supervised`.
    const RESTART: Option<Restart> = None;
    /// Without `ById`.
    const ID_PREFIX: Option<&'static str> = None;
    /// For any message but `Done`.
    const JOB: Option<JobType> = None;
    /// For any message but `JobProgress`.
    const PROGRESS_OF: Option<TypeId> = None;
}

impl<T> Otherwise<T> for Probe<T> {}

/// Names a type in a `where` clause, where it may be private. If the constant fails to evaluate, the
/// compiler reports that once, and nothing at the places where the type is used.
pub trait Is<const CHECKED: bool> {
    /// `Self`.
    type Type;
}

impl<T, const CHECKED: bool> Is<CHECKED> for T {
    type Type = T;
}

/// A bird's field, by its number in [`Hatch::FIELDS_STORE`].
pub trait FieldAt<const NUMBER: usize> {
    /// The field's type.
    type Type;
}

/// The output of a method for an existing message whose result is `R`.
#[diagnostic::on_unimplemented(
    message = "the message's result is `{R}`, but its method returns `{Self}`",
    label = "return `{R}`"
)]
pub trait Answers<R> {
    /// Returns `self`.
    fn answer(self) -> R;
}

impl<R> Answers<R> for R {
    fn answer(self) -> R {
        self
    }
}

/// The type of a field that holds the bird's arguments `A`.
#[diagnostic::on_unimplemented(
    message = "the id or arguments of this species have the type `{A}`, not `{Self}`",
    label = "use the same type here and for `id` or `args` in `#[species]`"
)]
pub trait HoldsArgs<A> {
    /// Returns `args`.
    fn hold(args: A) -> Self;
}

impl<A> HoldsArgs<A> for A {
    fn hold(args: A) -> A {
        args
    }
}

/// A type that `id = …` accepts.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be an id, which is part of the bird's name",
    label = "implement `Display` and `FromStr`, or write `args` and start the birds by name"
)]
pub trait Id {}

#[diagnostic::do_not_recommend]
impl<T: Display + FromStr> Id for T {}

/// Compiles only for an [`Id`].
#[derive(Debug)]
pub struct CheckId<T: Id>(PhantomData<T>);
