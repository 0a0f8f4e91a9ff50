//! For the author of a store: the [`Store`] trait, through which Flock keeps [durable](crate::Stored) birds.
//!
//! A program only passes a URL to [`Builder::store`](crate::Builder::store). To support another database, implement the
//! trait, and test it with the module `conformance` (feature `testing`).

// For contributors:
//
// - `rows`: what a store holds.
// - `changes`: what a write changes beside the row.
// - `bounded`: reads that are bounded in bytes.
// - `views`: the part of a store that keeps views.
// - `inbox`: the part that keeps the calls which SQL has inserted.
// - `capabilities`: what a store may or may not support.
// - `source`: turns a URL into a store. `credentials`: where a changing login comes from.
// - `memory`: the store of `TestFlock`.
// - `sqlite`: the store in one file.
// - `postgres`: the store in a PostgreSQL database.
// - `sql`: what the SQL stores have in common.
// - `transfer`, `items`: read or fill a whole store, for `flockctl`.
// - `ddl`: the DDL that a store lacks, for its administrator.
// - `conformance`: checks a store.

mod bounded;
mod capabilities;
mod changes;
#[cfg(feature = "testing")]
pub mod conformance;
mod credentials;
#[doc(hidden)]
pub mod ddl;
pub mod inbox;
#[cfg(feature = "ctl")]
mod items;
#[cfg(feature = "testing")]
pub(crate) mod memory;
#[cfg(feature = "postgres")]
mod postgres;
mod rows;
mod source;
#[cfg(any(feature = "postgres", feature = "sqlite-system"))]
mod sql;
#[cfg(feature = "sqlite-system")]
mod sqlite;
#[cfg(feature = "ctl")]
#[doc(hidden)]
pub mod transfer;
pub mod views;

use std::fmt::Debug;
use std::pin::Pin;
use std::time::Duration;

pub use bytes::Bytes;
use flock_proto::BirdName;

pub use crate::base::error::store::{StoreError, StoreErrorKind};
pub use crate::store::bounded::{Bounds, Preview, PreviewsWithKeys};
pub use crate::store::capabilities::Capabilities;
pub use crate::store::changes::{Changes, LOG_KEYS, Receipt};
pub use crate::store::rows::{
    DueQuery, ListedBird, ListedNest, NestRow, Row, SLOTS, Status, WakeUp, Write,
};
pub use crate::store::source::StoreSource;

/// How long a store keeps a row with [`Status::Deleted`], at least.
///
/// The first commit of a bird is accepted if the name has no row. Without this marker, a retry of
/// that commit would bring a deleted bird back.
pub const MARKER_LIFE: Duration = Duration::from_secs(3600);

/// The result of an operation of a [`Store`].
pub type StoreFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send + 'a>>;

/// A database that holds one row for each durable bird, and one for each nest. Beside a bird's row
/// are its [entries and receipts](Changes).
///
/// A store works on bytes and batches. Flock encodes states, groups commits and retries failed
/// operations. Several flocks may share a store, and none sees the rows of another.
///
/// Flock polls the futures on a tokio runtime, several at a time, and may drop them. They must not
/// block the thread. Every operation sees all commits that returned before it began, whichever
/// nest made them.
///
/// A store that wraps another one must pass on every method, also those with a default.
/// `conformance::check_wrapper` names the ones that it forgets.
pub trait Store: Debug + Send + Sync + 'static {
    /// Connects, and creates the tables unless they exist. Each nest calls this before anything
    /// else, and again if it fails with [`StoreErrorKind::Unavailable`]. Several nests may call it
    /// at the same time.
    fn open(&self) -> StoreFuture<'_, ()>;

    /// Connects for a [check](crate::Builder::check), which only reads. It should create and change
    /// nothing, and fail if the tables are missing. The default calls [`open`](Self::open). A store that
    /// wraps another one passes this call on.
    fn open_for_reading(&self) -> StoreFuture<'_, ()> {
        self.open()
    }

    /// Returns the rows of these names, in any order. Names without a row are left out. No name
    /// occurs twice in `names`.
    fn load<'a>(&'a self, flock: &'a str, names: &'a [BirdName]) -> StoreFuture<'a, Vec<Row>>;

    /// Like [`load`](Self::load), but may leave out each record that exceeds `bounds`, and may add a bird's entries
    /// if they all fit. Flock reads what is left out in separate operations, so that large birds don't delay small
    /// ones. The default returns whole rows without entries; a store on a server should do better.
    fn preview<'a>(
        &'a self,
        flock: &'a str,
        names: &'a [BirdName],
        _bounds: Bounds,
    ) -> StoreFuture<'a, Vec<Preview>> {
        Box::pin(async move {
            let rows = self.load(flock, names).await?;
            Ok(rows.into_iter().map(|row| Preview::new(row, 0, None)).collect())
        })
    }

    /// Like [`preview`](Self::preview), and adds the keys of each name's receipts, unless it has more than
    /// `most_keys`. A bird that knows all its keys can tell without another read that a key is new. Read them with
    /// the rows or after them, never before. The default adds none.
    fn preview_with_keys<'a>(
        &'a self,
        flock: &'a str,
        names: &'a [BirdName],
        bounds: Bounds,
        _most_keys: usize,
    ) -> StoreFuture<'a, PreviewsWithKeys> {
        Box::pin(async move {
            let previews = self.preview(flock, names, bounds).await?;
            Ok(PreviewsWithKeys::new(previews, vec![None; names.len()]))
        })
    }

    /// Applies each write whose [condition](Write) holds, and returns for each whether it did. No
    /// name occurs twice in `writes`. When the future resolves, the accepted writes survive a power
    /// failure. Only the writes of a [group](Write::group) depend on each other.
    fn commit<'a>(&'a self, flock: &'a str, writes: &'a [Write]) -> StoreFuture<'a, Vec<bool>>;

    /// Returns up to `limit` entries of a bird whose keys come after `after`, in the order of the
    /// keys' bytes.
    fn entries<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        after: &'a [u8],
        limit: usize,
    ) -> StoreFuture<'a, Vec<(Bytes, Bytes)>>;

    /// Like [`entries`](Self::entries), but the page may also end once its keys and values have
    /// `bounds.bytes` or more. The default bounds only their number.
    fn entries_within<'a>(
        &'a self,
        flock: &'a str,
        name: &'a BirdName,
        after: &'a [u8],
        bounds: Bounds,
    ) -> StoreFuture<'a, Vec<(Bytes, Bytes)>> {
        self.entries(flock, name, after, bounds.entries)
    }

    /// Returns the value of the receipt for each name and key, in the order of `wanted`. It is `None`
    /// if there is no such receipt, or if it has expired.
    fn receipts<'a>(
        &'a self,
        flock: &'a str,
        wanted: &'a [(BirdName, Bytes)],
    ) -> StoreFuture<'a, Vec<Option<Bytes>>>;

    /// Like [`receipts`](Self::receipts), but the list may end early once its values have `bytes` or
    /// more. The default returns all.
    fn receipts_within<'a>(
        &'a self,
        flock: &'a str,
        wanted: &'a [(BirdName, Bytes)],
        _bytes: usize,
    ) -> StoreFuture<'a, Vec<Option<Bytes>>> {
        self.receipts(flock, wanted)
    }

    /// Returns the first receipts of a bird whose keys lie between `after` and `before`, both excluded,
    /// in the order of the keys' bytes. Expired ones are left out, and each `life` is what is left of
    /// it. The page has up to `bounds.entries` receipts, and may end once their values have
    /// `bounds.bytes` or more. Only a store with [`Capabilities::COPIES`] needs this method.
    fn list_receipts<'a>(
        &'a self,
        _flock: &'a str,
        _name: &'a BirdName,
        (_after, _before): (&'a [u8], &'a [u8]),
        _bounds: Bounds,
    ) -> StoreFuture<'a, Vec<(Bytes, Receipt)>> {
        let why = "the store declares `Capabilities::COPIES`, but lacks `Store::list_receipts`";
        Box::pin(async move { Err(StoreError::misconfigured(why)) })
    }

    /// Returns the birds that must wake, ordered by time and then by name. The cost must not grow
    /// with the number of rows that aren't due.
    fn due<'a>(&'a self, flock: &'a str, query: &'a DueQuery) -> StoreFuture<'a, Vec<WakeUp>>;

    /// Returns for each query whether [`due`](Self::due) has a bird for it, whatever its limit. A
    /// nest asks this up to four times a second, with queries for each species, whose times may lie ahead.
    /// The default calls `due` for each; a store on a server should need only one round trip.
    fn any_due<'a>(
        &'a self,
        flock: &'a str,
        queries: &'a [DueQuery],
    ) -> StoreFuture<'a, Vec<bool>> {
        Box::pin(async move {
            let mut found = Vec::with_capacity(queries.len());
            for query in queries {
                found.push(!self.due(flock, &query.first_only()).await?.is_empty());
            }
            Ok(found)
        })
    }

    /// Returns up to `limit` birds of a species whose names come after `after`, in the order of the
    /// names' bytes. Deleted birds are left out.
    fn list<'a>(
        &'a self,
        flock: &'a str,
        species: &'a str,
        after: Option<&'a BirdName>,
        limit: usize,
    ) -> StoreFuture<'a, Vec<ListedBird>>;

    /// Like [`list`](Self::list), for an operator who counts or searches all birds, page after page. A
    /// store with few connections should use one for which no load and no commit waits. The default
    /// calls `list`. A store that wraps another one passes this call on.
    fn browse<'a>(
        &'a self,
        flock: &'a str,
        species: &'a str,
        after: Option<&'a BirdName>,
        limit: usize,
    ) -> StoreFuture<'a, Vec<ListedBird>> {
        self.list(flock, species, after, limit)
    }

    /// Returns each species that has a row for [`list`](Self::list) or [`due`](Self::due), once and in any
    /// order. The cost must not grow with the number of birds. The default returns `None`, and then no nest
    /// notices the birds of a species that it doesn't know. A store that wraps another one passes this call on.
    fn species<'a>(&'a self, _flock: &'a str) -> StoreFuture<'a, Option<Vec<String>>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Adds a nest's row, or replaces the row with the same id. Its age becomes zero.
    fn announce<'a>(&'a self, flock: &'a str, nest: &'a NestRow) -> StoreFuture<'a, ()>;

    /// Removes the row of the nest with this id, if there is one.
    fn withdraw<'a>(&'a self, flock: &'a str, id: u64) -> StoreFuture<'a, ()>;

    /// Returns the rows of all nests, in any order.
    fn nests<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedNest>>;

    /// Removes expired receipts and [trash](Changes::trashed_ranges). Also removes the rows of nests, and the
    /// deletion markers without a `wake_at`, that were last written more than `older_than` ago, by the store's clock.
    /// A store may leave some for the next call. Flock passes at least [`MARKER_LIFE`], but the conformance checks
    /// pass less.
    fn expire<'a>(&'a self, flock: &'a str, older_than: Duration) -> StoreFuture<'a, ()>;

    /// Returns what the store supports beyond the required methods. Flock asks after
    /// [`open`](Self::open), and no capability may go away then. A store that wraps another one passes
    /// this call on.
    fn capabilities(&self) -> Capabilities {
        Capabilities::NONE
    }

    /// Returns the part of the store that keeps [views](crate::views). A store that has one also
    /// applies [`Changes::views`]. A store that wraps another one passes this call on.
    fn views(&self) -> Option<&dyn views::ViewStore> {
        None
    }

    /// Returns the part of the store that keeps the [inbox](crate::inbox). A store that has one also
    /// applies [`Changes::taken_rows`]. A store that wraps another one passes this call on.
    fn inbox(&self) -> Option<&dyn inbox::InboxStore> {
        None
    }

    /// Returns what an operator should fix although the store works, such as a log that keeps growing. Flock asks
    /// after each [`expire`](Self::expire), logs the text, and shows it in the nest's health. It must return at once,
    /// and must not panic.
    fn warning(&self) -> Option<String> {
        None
    }

    /// Returns how often the store has lost a connection. When this number grows, or an operation
    /// fails, Flock checks that the server still has its commits. Only a store that can change
    /// servers without an error needs this method. It must return at once, and must not panic.
    fn reconnects(&self) -> u64 {
        0
    }
}
