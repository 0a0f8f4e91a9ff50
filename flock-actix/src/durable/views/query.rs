//! [`Query`]: turns conditions on keys into a range of positions, and reads it.

use std::fmt;
use std::marker::PhantomData;
use std::ops::{Bound, Range, RangeBounds};
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::base::error::ViewError;
use crate::durable::transactions::scope;
use crate::durable::views::cursor::Cursor;
use crate::durable::views::definition::{Definition, View, ViewLocation};
use crate::durable::views::key::{Text, ViewKey};
use crate::durable::views::long_keys::{kept_if_shortened, shorten};
use crate::durable::views::row::{FIRST_BYTE, ViewRow};
use crate::durable::views::widening;
use crate::engine::flock::Flock;
use crate::store::views::{Found, FoundRow, QUERY_LIMIT, Read, Take, ViewId, ViewStore};
use crate::store::{StoreError, StoreErrorKind, StoreFuture};

const MAX_ROWS: usize = 10_000;

/// How often [`Query::filled`] polls. Each poll counts all gaps, so it pauses longer if there may be many.
const POLL_EVERY: Duration = Duration::from_millis(100);
const POLL_BACKLOG_EVERY: Duration = Duration::from_secs(1);
const LARGE_BACKLOG: u64 = 10_000;

const GIVE_UP_AFTER: Duration = Duration::from_secs(30);

/// A query of the view `V`, from [`Flock::view`]. `Keys` are the key fields that have no condition yet.
///
/// Each query sees one moment, but each page is a query of its own. So a row whose key changes between two
/// pages may be missed or seen twice.
///
/// Rows are sorted by the first 1 KiB of their keys, and by the first 10 bytes of each field beyond that. Rows
/// that are equal so far have an arbitrary but fixed order. [`key`](Self::key) is exact for any length. A range or
/// [`starts_with`](Self::starts_with) fails with [`ViewError::BoundTooLong`] if the rest of a key would matter.
/// Two more key fields always fit after the one that passes 1 KiB. If further ones don't, the turn is undone.
///
/// A nest runs four queries at a time, and opens further connections for slow ones, so that commits and
/// wakes go on. A query that takes 30 s fails. PostgreSQL then ends a count, too; SQLite finishes it.
#[must_use = "a query does nothing until `.page(n)`, `.all()` or `.count()` is awaited"]
pub struct Query<V: ViewRow, Keys = <V as ViewRow>::Key> {
    selection: Selection,
    types: PhantomData<fn() -> (V, Keys)>,
}

#[derive(Clone)]
struct Selection {
    nest: Flock,
    /// While further conditions can follow, the start is the prefix of all selected positions.
    positions: Range<Vec<u8>>,
    /// The prefixes of the shortened positions that can't be compared with a bound.
    incomparable: Vec<Vec<u8>>,
    descends: bool,
    after: Option<Cursor>,
    is_partial: bool,
}

/// A part of a query's rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Page<V> {
    /// The rows, in the query's order.
    pub rows: Vec<V>,
    /// Leads to the next page. `None` if no row follows.
    pub next: Option<Cursor>,
    /// How many birds the whole view lacks, plus the unreadable rows that this page has left out. It is 0 unless the
    /// query is [`partial`](Query::partial).
    pub missing: u64,
}

/// The key fields that a [`Query`] has left, if there are any.
#[diagnostic::on_unimplemented(
    message = "the query has no key field left for this condition",
    label = "each `key` takes the next field with `#[key]`, and nothing follows a range"
)]
pub trait NextKey {
    /// The type of the next field.
    type Key: ViewKey;
    /// The fields after it.
    type Rest;
}

impl<K: ViewKey, Rest> NextKey for (K, Rest) {
    type Key = K;
    type Rest = Rest;
}

/// A key of type `K`, owned or borrowed: `K`, `&K`, or `&str` if `K` is `String` or `Option<String>`.
#[diagnostic::on_unimplemented(
    message = "the next key field of this view has the type `{K}`, not `{Self}`",
    label = "conditions follow the order of the fields with `#[key]`"
)]
pub trait AsKey<K> {
    #[doc(hidden)]
    fn append_to(self, bytes: &mut Vec<u8>);
}

impl<K: ViewKey> AsKey<K> for K {
    fn append_to(self, bytes: &mut Vec<u8>) {
        self.write_key(bytes);
    }
}

impl<K: ViewKey> AsKey<K> for &K {
    fn append_to(self, bytes: &mut Vec<u8>) {
        self.write_key(bytes);
    }
}

impl AsKey<String> for &str {
    fn append_to(self, bytes: &mut Vec<u8>) {
        Text(self).write_key(bytes);
    }
}

impl AsKey<Option<String>> for &str {
    fn append_to(self, bytes: &mut Vec<u8>) {
        Some(self.to_owned()).write_key(bytes);
    }
}

/// A range of keys of type `K`.
#[diagnostic::on_unimplemented(
    message = "the next key field of this view has the type `{K}`, and `{Self}` isn't a range of that",
    label = "first call `key` for each earlier field with `#[key]`"
)]
pub trait KeyRange<K>: RangeBounds<K> {}

#[diagnostic::do_not_recommend]
impl<K, R: RangeBounds<K>> KeyRange<K> for R {}

/// # Querying views
impl Flock {
    /// Begins a query of a [view](crate::views), which selects all its rows in the order of their keys.
    /// It reads the store, and wakes no bird. This nest needs neither the species nor the view.
    pub fn view<V: View>(&self) -> Query<V> {
        let nest = self.without_shutdown_guard();
        let positions = beginning_with(vec![FIRST_BYTE]);
        let selection = Selection {
            nest,
            positions,
            incomparable: Vec::new(),
            descends: false,
            after: None,
            is_partial: false,
        };
        Query { selection, types: PhantomData }
    }
}

impl<V: View, Keys> Query<V, Keys> {
    /// Selects the rows whose next key field has this value.
    pub fn key(self, value: impl AsKey<Keys::Key>) -> Query<V, Keys::Rest>
    where
        Keys: NextKey,
    {
        let positions = self.followed_by(|bytes| {
            let start = bytes.len();
            value.append_to(bytes);
            shorten(bytes, start);
        });
        self.within(positions)
    }

    /// Selects the rows whose next key field is in this range.
    ///
    /// As in SQL, a bound that is `Some` leaves out `None`, unless the other bound names it:
    ///
    /// | range | rows |
    /// |---|---|
    /// | `..Some(now)` | those before `now` |
    /// | `None..Some(now)` | those with `None`, and those before `now` |
    /// | `..` | all |
    ///
    /// That also holds inside `Reverse`, and for the first field of a tuple or a struct. An `Option` in a later
    /// field, in an enum, in a `Vec` or in a hand-written [`ViewKey`] compares as in Rust, where `None` is least.
    pub fn range(self, range: impl KeyRange<Keys::Key>) -> Query<V, ()>
    where
        Keys: NextKey,
    {
        let at = |key: &Keys::Key| self.followed_by(|bytes| key.write_key(bytes));
        let comparable_with = |bound: Bound<&Keys::Key>| match bound {
            Bound::Included(key) | Bound::Excluded(key) => {
                self.followed_by(|bytes| key.write_somes(bytes))
            }
            Bound::Unbounded => self.selection.positions.clone(),
        };
        let start = match range.start_bound() {
            Bound::Included(key) => at(key).start,
            Bound::Excluded(key) => at(key).end,
            Bound::Unbounded => comparable_with(range.end_bound()).start,
        };
        let end = match range.end_bound() {
            Bound::Included(key) => at(key).end,
            Bound::Excluded(key) => at(key).start,
            Bound::Unbounded => comparable_with(range.start_bound()).end,
        };
        let bounds = [range.start_bound(), range.end_bound()].map(|bound| match bound {
            Bound::Included(key) | Bound::Excluded(key) => at(key).start,
            Bound::Unbounded => Vec::new(),
        });
        self.compared_with(&bounds[0]).compared_with(&bounds[1]).within(start..end)
    }

    /// Selects the rows whose next key field begins with this text. No character is special.
    pub fn starts_with(self, text: &str) -> Query<V, ()>
    where
        Keys: NextKey<Key = String>,
    {
        let positions = self.followed_by(|bytes| Text(text).write_beginning(bytes));
        self.compared_with(&positions.start).within(positions)
    }

    /// Reverses the order of the rows.
    pub const fn rev(mut self) -> Self {
        self.selection.descends = !self.selection.descends;
        self
    }

    /// Leaves out the rows up to the end of an earlier [`Page`] of the same query.
    pub fn after(mut self, cursor: impl Into<Option<Cursor>>) -> Self {
        self.selection.after = cursor.into();
        self
    }

    /// Accepts a view that is [incomplete](ViewError::Incomplete). The rows of some birds may then be
    /// absent, or out of date.
    ///
    /// It also leaves out the rows that this build [can't read](ViewError::UnreadableRow), and health reports them. So
    /// a page can be short although another follows.
    pub const fn partial(mut self) -> Self {
        self.selection.is_partial = true;
        self
    }

    /// Returns the first rows. A `limit` below 1 or above 10,000 counts as these.
    ///
    /// # Errors
    /// See [`ViewError`].
    pub async fn page(self, limit: usize) -> Result<Page<V>, ViewError> {
        let limit = limit.clamp(1, MAX_ROWS);
        let take = if self.selection.descends { Take::Last } else { Take::First };
        let Found { rows, missing, .. } = self.read(take(limit + 1)).await?;
        let next = (rows.len() > limit).then(|| Cursor::at::<V>(&rows[limit - 1].position));
        let decoder = self.selection.nest.plane().decoder(V::definition().decoders.rules);
        let mut page = Page { rows: Vec::with_capacity(rows.len()), next, missing };
        for FoundRow { name, value, .. } in rows.into_iter().take(limit) {
            match decoder.read_row::<V>(&value) {
                Ok(row) => page.rows.push(row),
                Err(why) if self.selection.is_partial => {
                    self.selection.nest.plane().note_unreadable(
                        &format!("a row of the view {}", V::NAME),
                        &why.to_string(),
                    );
                    page.missing += 1;
                }
                Err(why) => {
                    return Err(ViewError::UnreadableRow {
                        view: V::NAME,
                        bird: name,
                        why: why.to_string(),
                    });
                }
            }
        }
        Ok(page)
    }

    /// Returns all rows.
    ///
    /// # Errors
    /// [`TooManyRows`](ViewError::TooManyRows) if there are more than 10,000, and those of [`page`](Self::page).
    pub async fn all(self) -> Result<Vec<V>, ViewError> {
        let page = self.page(MAX_ROWS).await?;
        page.next.map_or(Ok(page.rows), |_| Err(ViewError::TooManyRows(V::NAME)))
    }

    /// Counts the rows. The store reads its index for each of them.
    ///
    /// # Errors
    /// See [`ViewError`].
    pub async fn count(self) -> Result<u64, ViewError> {
        Ok(self.read(Take::Count).await?.count)
    }

    /// Waits until the view is complete. That includes its new columns and the new fields inside its columns, unless
    /// another build runs.
    ///
    /// # Errors
    /// [`Incomplete`](ViewError::Incomplete) once the number of missing birds has stayed the same for
    /// about 30 s, for example because the function fails for a bird, or no nest fills the view.
    pub async fn filled(self) -> Result<(), ViewError> {
        let location = self.location()?;
        self.find_version().await?;
        let definition = self.definition()?;
        self.until_complete(definition.id(location)).await?;
        if let Some(backfill) =
            definition.backfill(location).filter(|backfill| backfill.has_optional_columns)
        {
            self.until_complete(backfill.id).await?;
        }
        let Some(backfill) = definition.build_backfill(location) else { return Ok(()) };
        match self.until_complete(backfill).await {
            // Only nests of another executable maintain the view.
            Err(ViewError::Unknown(_)) => Ok(()),
            outcome => outcome,
        }
    }

    async fn until_complete(&self, view: ViewId) -> Result<(), ViewError> {
        let nest = &self.selection.nest;
        // A `Read` may stop counting gaps, and so wouldn't show that a large backlog shrinks.
        let poll = |pause| async move {
            let progress =
                ask(nest, pause, view, |views, flock, view| views.progress(flock, *view));
            progress.await?.map(|progress| progress.missing).ok_or(ViewError::Unknown(V::NAME))
        };
        let mut last = poll(Duration::ZERO).await?;
        let mut unchanged = Duration::ZERO;
        let mut waited = Duration::ZERO;
        while last > 0 && !self.answers_beside_other_version(view, waited).await? {
            let pause = if last < LARGE_BACKLOG { POLL_EVERY } else { POLL_BACKLOG_EVERY };
            let missing = poll(pause).await?;
            unchanged = if missing == last { unchanged + pause } else { Duration::ZERO };
            last = missing;
            waited += pause;
            if unchanged >= GIVE_UP_AFTER {
                return Err(ViewError::Incomplete { view: V::NAME, missing });
            }
        }
        Ok(())
    }

    /// Whether queries work although `view` is incomplete, while a nest has declared another version of it within this
    /// time. The other build's commits keep adding gaps, so waiting for `view` might never end.
    async fn answers_beside_other_version(
        &self,
        view: ViewId,
        within: Duration,
    ) -> Result<bool, ViewError> {
        let all =
            ask(&self.selection.nest, Duration::ZERO, (), |views, flock, ()| views.list(flock))
                .await?;
        let name = all.iter().find(|listed| listed.id == view).map(|listed| &listed.name);
        let has_other_version = all
            .iter()
            .any(|other| Some(&other.name) == name && other.id != view && other.age < within);
        Ok(has_other_version
            && self.read(Take::First(1)).await.is_ok_and(|found| found.missing == 0))
    }

    fn followed_by(&self, write: impl FnOnce(&mut Vec<u8>)) -> Range<Vec<u8>> {
        let mut prefix = self.selection.positions.start.clone();
        write(&mut prefix);
        beginning_with(prefix)
    }

    /// Remembers a bound for the next key field if it is longer than the part of a key that is stored exactly. Rows
    /// with shortened keys can't be compared with such a bound.
    fn compared_with(mut self, bound: &[u8]) -> Self {
        let kept = kept_if_shortened(bound, self.selection.positions.start.len());
        self.selection.incomparable.extend(kept.map(<[u8]>::to_vec));
        self
    }

    fn within<Rest>(self, positions: Range<Vec<u8>>) -> Query<V, Rest> {
        Query { selection: Selection { positions, ..self.selection }, types: PhantomData }
    }

    fn location(&self) -> Result<ViewLocation<'_>, ViewError> {
        let storage = self.selection.nest.storage().ok_or(ViewError::NoStore)?;
        Ok(ViewLocation::new(&storage.flock, &*storage.store))
    }

    /// The view, with the narrower version that it shares if this nest knows of one.
    fn definition(&self) -> Result<Definition, ViewError> {
        let storage = self.selection.nest.storage().ok_or(ViewError::NoStore)?;
        Ok(widening::as_queried(&storage.views, V::definition(), self.location()?))
    }

    /// Finds the version of the view that the store has for this build. Returns whether there is one.
    async fn find_version(&self) -> Result<bool, ViewError> {
        let nest = &self.selection.nest;
        let listed = ask(nest, Duration::ZERO, (), |views, flock, ()| views.list(flock)).await?;
        let storage = nest.storage().ok_or(ViewError::NoStore)?;
        Ok(widening::find_for_queries(&storage.views, &V::definition(), self.location()?, &listed))
    }

    async fn read(&self, take: Take) -> Result<Found, ViewError> {
        let Selection { positions, incomparable, descends, after, .. } = &self.selection;
        for prefix in incomparable {
            let found = self.read_within(beginning_with(prefix.clone()), Take::First(1)).await?;
            if !found.rows.is_empty() {
                return Err(ViewError::BoundTooLong(V::NAME));
            }
        }
        let Range { mut start, mut end } = positions.clone();
        // A cursor can only narrow the range.
        match after.as_ref().map(Cursor::position::<V>).transpose()?.flatten() {
            Some(last) if *descends => end = end.min(last.to_vec()),
            Some(last) => start = start.max([last, &[0]].concat()),
            None => {}
        }
        self.read_within(start..end, take).await
    }

    async fn read_within(&self, positions: Range<Vec<u8>>, take: Take) -> Result<Found, ViewError> {
        let is_partial = self.selection.is_partial;
        let positions = positions.start.into()..positions.end.into();
        // Returns early if there is no store, because that error must not count as a temporary outage below.
        self.location()?;
        let found = async {
            match self.read_version(&positions, take).await? {
                None if self.find_version().await? => self.read_version(&positions, take).await,
                found => Ok(found),
            }
        };
        scope::note_query();
        let found = found.await.and_then(|found| match found {
            None => Err(ViewError::Unknown(V::NAME)),
            Some(Found { missing: missing @ 1.., .. }) if !is_partial => {
                Err(ViewError::Incomplete { view: V::NAME, missing })
            }
            Some(found) => Ok(found),
        });
        // All these errors may be temporary: they can end when a deploy or an outage does.
        found.inspect_err(|error| match error {
            ViewError::Store(cause) => scope::note_outage(cause),
            error => scope::note_outage(error),
        })
    }

    async fn read_version(
        &self,
        positions: &Range<Bytes>,
        take: Take,
    ) -> Result<Option<Found>, ViewError> {
        let location = self.location()?;
        let definition = self.definition()?;
        let read = Read { view: definition.id(location), positions: positions.clone(), take };
        let question = (read, definition.extended(location).unwrap_or_default());
        ask(&self.selection.nest, Duration::ZERO, question, |views, flock, (read, extended)| {
            Box::pin(read_best(views, flock, read, extended))
        })
        .await
    }
}

/// Reads the view's own version, unless only one that it extends is complete.
async fn read_best(
    views: &dyn ViewStore,
    flock: &str,
    read: &Read,
    extended: &[ViewId],
) -> Result<Option<Found>, StoreError> {
    let is_complete =
        |found: &Option<Found>| found.as_ref().is_some_and(|found| found.missing == 0);
    let own = views.read(flock, read).await?;
    if !is_complete(&own) {
        for &view in extended {
            let earlier = views.read(flock, &Read { view, ..read.clone() }).await?;
            if is_complete(&earlier) {
                return Ok(earlier);
            }
        }
    }
    Ok(own)
}

/// Pauses and asks the store on a thread of the nest, because the caller's runtime may have no timers.
async fn ask<Q: Send + Sync + 'static, T: Send + 'static>(
    nest: &Flock,
    pause: Duration,
    question: Q,
    operation: for<'a> fn(&'a dyn ViewStore, &'a str, &'a Q) -> StoreFuture<'a, T>,
) -> Result<T, ViewError> {
    let plane = nest.plane();
    let storage = nest.storage().filter(|_| !plane.is_closed()).ok_or(ViewError::Closed)?.clone();
    let found = async move {
        if !pause.is_zero() {
            sleep(pause).await;
        }
        let views = storage.store.views().ok_or(ViewError::NoStore)?;
        let late = |_| {
            let text = format!("the query has taken {QUERY_LIMIT:?}. Select fewer rows");
            Err(StoreError::new(StoreErrorKind::Unavailable, text))
        };
        let found = timeout(QUERY_LIMIT, operation(views, &storage.flock, &question)).await;
        found.unwrap_or_else(late).map_err(ViewError::Store)
    };
    let (answer, answered) = oneshot::channel();
    // The send fails if the caller has stopped waiting.
    plane.spawn(async { drop(answer.send(found.await)) });
    answered.await.unwrap_or(Err(ViewError::Closed))
}

/// All positions with this prefix, whose first byte isn't `ff`.
pub(super) fn beginning_with(prefix: Vec<u8>) -> Range<Vec<u8>> {
    let mut end = prefix.clone();
    while end.pop_if(|last| *last == 0xff).is_some() {}
    end.last_mut().into_iter().for_each(|last| *last += 1);
    prefix..end
}

impl<V: ViewRow, Keys> Clone for Query<V, Keys> {
    fn clone(&self) -> Self {
        Self { selection: self.selection.clone(), types: PhantomData }
    }
}

impl<V: View, Keys> fmt::Debug for Query<V, Keys> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Query").field("view", &V::NAME).finish_non_exhaustive()
    }
}
