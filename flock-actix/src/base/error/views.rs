//! Why a query of a view has failed.

use flock_proto::{BirdName, Shown};

use crate::base::error::store::StoreError;

/// Why a [query](crate::views::Query) has failed. A query changes nothing, so it is safe to retry.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ViewError {
    /// The view is being backfilled, or nests without the view have changed birds.
    #[error(
        "the view {view} is incomplete; missing birds: {missing}; wait for the backfill with `.filled()`, or accept \
         missing rows with `.partial()`; if the view stays incomplete, see the flock's health, and check that all \
         nests have the view"
    )]
    #[non_exhaustive]
    Incomplete {
        /// The view's name.
        view: &'static str,
        /// How many birds lack their rows, or may have old ones. Above 10,000, there may be more.
        missing: u64,
    },
    /// The store doesn't have this build's version of the view.
    #[error(
        "the store doesn't have this version of the view {0}; give the nests that run the view's species the same \
         definition of the view, and call `Builder::view` on those nests unless the view is a table"
    )]
    Unknown(&'static str),
    /// The text isn't a cursor of this view, or the view's key has changed since.
    #[error("the cursor doesn't belong to this view; begin again at the first page")]
    BadCursor,
    /// [`all`](crate::views::Query::all) has found more than 10,000 rows.
    #[error("the query of the view {0} has more than 10,000 rows; read them with `page`")]
    TooManyRows(&'static str),
    /// A bound of a range, or the text of `starts_with`, is longer than the part of a row's key that
    /// [sorts the rows](crate::views::Query), and a stored row's key begins with the same part.
    #[error(
        "the view {0} can't compare its keys with such a long bound; shorten the bound, or use `key`"
    )]
    BoundTooLong(&'static str),
    /// A stored row isn't of the row's type, for example because a newer build has written a new variant.
    #[error(
        "a row of {} in the view {view} can't be read: {}. If a newer build has written the row, finish \
         the deploy, or leave such rows out with `partial()`. Only if this build has changed the row's \
         type, raise `version` in `#[view]` or `#[table]`",
        Shown(bird.as_str()), Shown(why)
    )]
    #[non_exhaustive]
    UnreadableRow {
        /// The view's name.
        view: &'static str,
        /// The bird that the row belongs to.
        bird: BirdName,
        /// What is wrong with the row.
        why: String,
    },
    /// This nest has no store, or one without views.
    #[error("this nest has no store with views; set one with `Builder::store`")]
    NoStore,
    /// An operation of the store has failed, or the store hasn't responded for 30 s. The source says why.
    #[error("the store fails")]
    Store(#[source] StoreError),
    /// This nest is shut down.
    #[error("this nest is shut down")]
    Closed,
}
