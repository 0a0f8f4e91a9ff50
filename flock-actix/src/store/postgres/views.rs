//! Views in PostgreSQL. The functions are in `migrations/06-views.sql`.
//!
//! - `catalog`: creates the tables, and reads the list of views.
//! - `tables`: whether this nest can use them.
//! - `database_views`: shows a view in SQL. `indexes`: builds the indexes that it asks for.
//! - `statistics`: tells the planner about its columns.
//! - `witnesses`: notices that a dump has left out the rows.
//! - `counts`: the queries whose work grows with a view.
//! - `arguments`: view rows as the arguments of a function.

pub(super) mod arguments;
pub(super) mod catalog;
mod counts;
pub(super) mod database_views;
pub(super) mod indexes;
pub(super) mod statistics;
pub(super) mod tables;
pub(super) mod witnesses;

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use flock_proto::BirdName;
use tokio_postgres::types::Type;

use crate::store::StoreFuture;
use crate::store::postgres::PostgresStore;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::functions::Functions;
use crate::store::postgres::migrations::SchemaPart;
use crate::store::postgres::pool::Lane;
use crate::store::postgres::queries::{column, read_rows};
use crate::store::postgres::schema;
use crate::store::postgres::session::{Db, Values};
use crate::store::postgres::views::arguments::PutArguments;
use crate::store::postgres::views::indexes::FoundIndex;
use crate::store::postgres::views::statistics::LackingStatistics;
use crate::store::sql::{integer, parse_name};
use crate::store::views::sql::REMOVED_AT_ONCE;
use crate::store::views::{
    Basis, BirdFill, Column, Declaration, EntriesFill, Filled, Found, FoundRow, Gap, Index, LEASE,
    ListedView, Progress, QUERY_LIMIT, Read, ScanStep, Sources, Take, ViewId, ViewStore,
};

impl PostgresStore {
    /// Returns the default if no nest has created the tables.
    fn on_views<'a, T: Default + Send, F>(
        &'a self,
        lane: Lane,
        query: impl Fn(Db) -> F + Copy + Send + Sync + 'a,
    ) -> StoreFuture<'a, T>
    where
        F: Future<Output = Result<T, Failure>> + Send,
    {
        let longer = if lane == Lane::Query { QUERY_LIMIT } else { Duration::ZERO };
        self.pool.run_longer(lane, longer, move |db| async move {
            if !self.view_tables.find(&db).await? {
                return Ok(T::default());
            }
            query(db).await.inspect_err(|failure| self.view_tables.on_failure(failure))
        })
    }
}

impl ViewStore for PostgresStore {
    fn declare<'a>(
        &'a self,
        flock: &'a str,
        view: &'a Declaration,
        nest: i64,
    ) -> StoreFuture<'a, ()> {
        self.pool.run(Lane::Upkeep, move |db| async move {
            if !self.view_tables.are_usable() {
                catalog::create_tables(&db).await?;
                self.view_tables.on_found();
            }
            if !self.are_views_migrated.load(Relaxed) {
                schema::migrate(&db, SchemaPart::Views).await?;
                self.are_views_migrated.store(true, Relaxed);
            }
            let values: &Values<'_> = &[
                (&flock, Type::TEXT),
                (&view.id.0, Type::INT8),
                (&view.name, Type::TEXT),
                (&view.species, Type::TEXT),
                (&nest, Type::INT8),
                (&LEASE.as_secs_f64(), Type::FLOAT8),
            ];
            db.execute_typed("SELECT flock_view_declare($1, $2, $3, $4, $5, $6)", values).await?;
            self.witnesses.check_if_due(&db).await
        })
    }

    fn list<'a>(&'a self, flock: &'a str) -> StoreFuture<'a, Vec<ListedView>> {
        self.on_views(Lane::Upkeep, move |db| async move { catalog::list(&db, flock).await })
    }

    fn show<'a>(&'a self, flock: &'a str, view: &'a Declaration) -> StoreFuture<'a, ()> {
        self.pool.run(Lane::Upkeep, move |db| database_views::show(db, flock, view))
    }

    fn has_index<'a>(&'a self, index: &'a Index) -> StoreFuture<'a, bool> {
        self.on_views(Lane::Upkeep, move |db| async move {
            Ok(FoundIndex::find(&db, index, "").await?.is_usable())
        })
    }

    fn build_index<'a>(&'a self, index: &'a Index) -> StoreFuture<'a, ()> {
        self.pool.run_longer(Lane::Index, indexes::BUILD_LIMIT, move |db| async move {
            indexes::build(&db, index).await
        })
    }

    fn has_statistics<'a>(&'a self, columns: &'a [Column]) -> StoreFuture<'a, bool> {
        self.on_views(Lane::Upkeep, move |db| async move {
            Ok(LackingStatistics::find(&db, columns, "").await?.is_empty())
        })
    }

    fn build_statistics<'a>(&'a self, columns: &'a [Column]) -> StoreFuture<'a, ()> {
        self.pool.run_longer(Lane::Index, indexes::BUILD_LIMIT, move |db| async move {
            LackingStatistics::find(&db, columns, "").await?.create(&db).await
        })
    }

    fn remove<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        only_if_begun: bool,
    ) -> StoreFuture<'a, bool> {
        let remains = self.on_views(Lane::Upkeep, move |db| async move {
            let values: &Values<'_> =
                &[(&flock, Type::TEXT), (&view.0, Type::INT8), (&REMOVED_AT_ONCE, Type::INT8)];
            if !only_if_begun {
                db.execute_typed("SELECT flock_view_retire($1, $2)", &values[..2]).await?;
            }
            let sql = "SELECT NOT flock_view_remove($1, $2, $3)";
            Ok(db.query_typed_one(sql, values).await?.try_get::<_, bool>(0)?)
        });
        Box::pin(async { Ok(!remains.await?) })
    }

    fn progress<'a>(&'a self, flock: &'a str, view: ViewId) -> StoreFuture<'a, Option<Progress>> {
        self.on_views(Lane::Query, move |db| counts::progress(db, flock, view))
    }

    fn read<'a>(&'a self, flock: &'a str, wanted: &'a Read) -> StoreFuture<'a, Option<Found>> {
        let function = if self.functions() >= Functions::WithLogs {
            "flock_read_without_trash"
        } else {
            "flock_view_read"
        };
        self.on_views(Lane::Query, move |db| read(db, function, flock, wanted))
    }

    fn columns<'a>(&'a self, _: &'a str, view: ViewId) -> StoreFuture<'a, Option<String>> {
        self.on_views(Lane::Query, move |db| async move {
            let sql = "SELECT columns::text FROM flock_view_rows WHERE view_id = $1 LIMIT 1";
            let rows = db.query_typed(sql, &[(&view.0, Type::INT8)]).await?;
            Ok(read_rows(&rows, |row| Ok(row.try_get(0)?))?.pop())
        })
    }

    fn gaps<'a>(
        &'a self,
        _: &'a str,
        view: ViewId,
        after: &'a str,
        limit: usize,
    ) -> StoreFuture<'a, Vec<Gap>> {
        self.on_views(Lane::Upkeep, move |db| async move {
            let values: &Values<'_> =
                &[(&view.0, Type::INT8), (&after, Type::TEXT), (&integer(limit), Type::INT8)];
            let sql = "SELECT * FROM flock_view_list_gaps($1, $2, $3)";
            read_rows(&db.query_typed(sql, values).await?, |row| {
                Ok(Gap { name: parse_name(row.try_get(0)?)?, has_error: row.try_get(1)? })
            })
        })
    }

    fn fill<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        birds: &'a [BirdFill],
        scan: Option<&'a ScanStep>,
    ) -> StoreFuture<'a, Filled> {
        self.pool.run(Lane::Upkeep, move |db| fill(db, flock, view, birds, scan))
    }

    fn backfills(&self) -> bool {
        true
    }

    fn claim<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        name: &'a BirdName,
        claim: i64,
    ) -> StoreFuture<'a, bool> {
        self.on_views(Lane::Upkeep, move |db| async move {
            let values: &Values<'_> = &[
                (&flock, Type::TEXT),
                (&view.0, Type::INT8),
                (&name.as_str(), Type::TEXT),
                (&claim, Type::INT8),
            ];
            Ok(db
                .query_typed_one("SELECT flock_view_claim($1, $2, $3, $4)", values)
                .await?
                .try_get(0)?)
        })
    }

    fn fill_entries<'a>(
        &'a self,
        flock: &'a str,
        view: ViewId,
        part: &'a EntriesFill,
    ) -> StoreFuture<'a, bool> {
        self.on_views(Lane::Upkeep, move |db| async move {
            let mut put = PutArguments::default();
            for (position, entry) in (1..).zip(&part.entries) {
                let owner = (position, part.rows_in.unwrap_or(view), part.name.as_str());
                put.source(owner, &entry.key, &entry.rows);
            }
            let values: &Values<'_> = &[
                (&flock, Type::TEXT),
                (&view.0, Type::INT8),
                (&part.name.as_str(), Type::TEXT),
                (&part.claim, Type::INT8),
                (&part.next_claim, Type::INT8),
                (&&part.after[..], Type::BYTEA),
                (&&part.last[..], Type::BYTEA),
                (&column(&part.entries, |entry| &entry.key[..]), Type::BYTEA_ARRAY),
                (&column(&part.entries, |entry| &entry.value[..]), Type::BYTEA_ARRAY),
            ];
            let call = "flock_view_fill_entries($1, $2, $3, $4, $5, $6, $7, $8, $9)";
            let filled = put.after(&filled_views(part.rows_in), call, values);
            let sql = format!("SELECT {} IS NOT NULL", filled.sql);
            Ok(db.query_typed_one(&sql, &filled.arguments).await?.try_get(0)?)
        })
    }
}

async fn read(db: Db, function: &str, flock: &str, read: &Read) -> Result<Option<Found>, Failure> {
    let most = match read.take {
        Take::First(most) | Take::Last(most) => integer(most),
        Take::Count => return counts::rows(&db, function, flock, read).await,
    };
    let values: &Values<'_> = &[
        (&flock, Type::TEXT),
        (&read.view.0, Type::INT8),
        (&&read.positions.start[..], Type::BYTEA),
        (&&read.positions.end[..], Type::BYTEA),
        (&most, Type::INT8),
        (&matches!(read.take, Take::Last(_)), Type::BOOL),
    ];
    let row = db
        .query_typed_one(&format!("SELECT * FROM {function}($1, $2, $3, $4, $5, $6)"), values)
        .await?;
    let bytes = |at| row.try_get(at).map(Option::<Vec<Vec<u8>>>::unwrap_or_default);
    let names = row.try_get::<_, Option<Vec<&str>>>(2)?.unwrap_or_default();
    let rows = names.into_iter().zip(bytes(3)?).zip(bytes(4)?).map(|((name, position), value)| {
        Ok(FoundRow { name: parse_name(name)?, position: position.into(), value: value.into() })
    });
    let (rows, missing) =
        (rows.collect::<Result<_, Failure>>()?, row.try_get::<_, Option<i64>>(0)?);
    Ok(missing.map(|missing| Found { rows, count: 0, missing: missing.cast_unsigned() }))
}

/// The views that a fill of the view `$2` may change.
fn filled_views(rows_in: Option<ViewId>) -> String {
    match rows_in {
        Some(ViewId(id)) => {
            format!("$2 || ARRAY(SELECT id FROM flock_views WHERE id = {id} AND is_active)")
        }
        None => "ARRAY[$2]".into(),
    }
}

async fn fill(
    db: Db,
    flock: &str,
    view: ViewId,
    birds: &[BirdFill],
    scan: Option<&ScanStep>,
) -> Result<Filled, Failure> {
    let rows_in = birds.first().and_then(|bird| bird.rows_in);
    let no_rows = Sources::new();
    let mut put = PutArguments::default();
    for (position, bird) in (1..).zip(birds) {
        let Ok(rows) = &bird.rows else { continue };
        put.whole((position, rows_in.unwrap_or(view), bird.name.as_str()), rows);
        if rows_in.is_some() {
            put.whole((position, view, bird.name.as_str()), &no_rows);
        }
    }
    let basis = |bird: &BirdFill| match bird.basis {
        Basis::Stamp(stamp) => (Some(stamp), None),
        Basis::Claim(claim) => (None, Some(claim)),
        Basis::None => (None, None),
    };
    let (stamps, claims): (Vec<_>, Vec<_>) = birds.iter().map(basis).unzip();
    let values: &Values<'_> = &[
        (&flock, Type::TEXT),
        (&view.0, Type::INT8),
        (&column(birds, |bird| bird.name.as_str()), Type::TEXT_ARRAY),
        (&stamps, Type::INT8_ARRAY),
        (&claims, Type::INT8_ARRAY),
        (&column(birds, |bird| bird.rows.as_ref().err()), Type::TEXT_ARRAY),
        (&scan.map(|step| step.filler), Type::INT8),
        (&scan.map(|step| &step.from), Type::TEXT),
        (&scan.and_then(|step| step.to.as_ref()), Type::TEXT),
        (&scan.map(|step| integer(step.left)), Type::INT8),
    ];
    let call = "flock_view_fill($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)";
    // The subquery sees the scan as it was before the statement.
    let steps = "EXISTS (SELECT FROM flock_views WHERE id = $2 AND is_active AND filler = $7 AND scanned_to = $8)";
    let filled = put.after(&filled_views(rows_in), call, values);
    let sql = format!("SELECT {}, {steps}", filled.sql);
    let row = db.query_typed_one(&sql, &filled.arguments).await?;
    let positions: Vec<i64> = row.try_get(0)?;
    let accepted = (1..).take(birds.len()).map(|position| positions.contains(&position)).collect();
    Ok(Filled { accepted, has_stepped: row.try_get(1)? })
}
