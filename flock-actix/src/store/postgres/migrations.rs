//! The list of migrations, whose SQL is in the folder of this name.
//!
//! No table records which of them a store has: a test suite's clean-up would empty it, and nests up to
//! version 0.1.4 wouldn't keep it. The catalog is asked instead.

use tokio_postgres::Client;

use crate::store::postgres::failure::Failure;

macro_rules! migrations {
    ($($variant:ident: $file:literal, $part:ident, $mark:expr;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Migration {
            $($variant,)*
        }

        impl Migration {
            pub(super) const ALL: &[Self] = &[$(Self::$variant),*];

            const fn entry(self) -> Entry {
                match self {
                    $(Self::$variant => Entry {
                        name: $file,
                        sql: include_str!(concat!("migrations/", $file, ".sql")),
                        part: Part::$part,
                        mark: $mark,
                    },)*
                }
            }
        }
    };
}

// To add a migration, write `migrations/NN-name.sql` with the next number, and add one line at the end of this list:
// a name for Rust, the file, its `Part`, and a `Mark` that only this migration leaves in the catalog.
//
// - The file runs as one transaction, in the store's schema, after the earlier files of its part, and once. Its
//   `lock_timeout` is 3 s. Lower that before a lock for which commits, inserts or queries would wait.
// - Never change what a released file creates. Write a changed function out in full, with its settings.
// - Older nests go on using the store. So keep each name and signature, and never overload a function.
// - A nest may have to do without it, for lack of the right or of a lock. Its health then says so. Code that needs
//   the migration asks `PostgresStore::has(Migration::Name)`.
// - What belongs to one flock is no migration, but a `Step`: see `inbox::steps` and `database_views::pending`.
migrations! {
    Birds: "01-birds", Core, Mark::Relation("flock_format");
    Maps: "02-maps", Core, Mark::Relation("flock_entries");
    NamedMaps: "03-named-maps", Core, Mark::Function("flock_clear");
    Batches: "04-batches", Core, Mark::Function("flock_preview");
    Copies: "05-copies", Core, Mark::Function("flock_list_receipts");
    Views: "06-views", Views, Mark::Relation("flock_view_format");
    Witnesses: "07-witnesses", Views, Mark::Condition(MISSING_READS_THE_ROWS);
    Logs: "08-logs", Core, Mark::Function("flock_sweep");
    Wakes: "09-wakes", Core, Mark::Function("flock_wake");
    Inbox: "10-inbox", Inbox, Mark::Relation("flock_inboxes");
    TakenRows: "11-taken-rows", Inbox, Mark::Function("flock_inbox_claim");
    Calls: "12-calls", Inbox, Mark::Function("flock_calls_insert");
    Writes: "13-writes", Core, Mark::Function("flock_write");
    Groups: "14-groups", Core, Mark::Function("flock_check_groups");
}

const MISSING_READS_THE_ROWS: &str = "EXISTS (
        SELECT FROM pg_rewrite AS r JOIN pg_depend ON classid = r.tableoid AND objid = r.oid
        WHERE ev_class = to_regclass('flock_view_missing') AND refobjid = to_regclass('flock_view_rows'))";

/// Which nests apply a migration. No part's migrations need those of another, apart from `Birds` and `Maps`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// All nests.
    Core,
    /// Those with a view. Without this part, commits run no trigger.
    Views,
    /// Those with an inbox method.
    Inbox,
}

/// What tells that a store has a migration. No later one may remove it.
enum Mark {
    /// A table, view, index or sequence.
    Relation(&'static str),
    Function(&'static str),
    /// An expression that reads only the catalog, and doesn't fail in an empty database.
    Condition(&'static str),
}

struct Entry {
    name: &'static str,
    sql: &'static str,
    part: Part,
    mark: Mark,
}

/// The migrations that a store has.
#[derive(Clone, Debug, Default)]
pub(super) struct Applied(Vec<Migration>);

impl Migration {
    /// The file's name, without `.sql`.
    pub(super) const fn name(self) -> &'static str {
        self.entry().name
    }

    pub(super) const fn sql(self) -> &'static str {
        self.entry().sql
    }

    pub(super) const fn part(self) -> Part {
        self.entry().part
    }

    /// A condition in SQL.
    pub(super) fn is_applied(self) -> String {
        match self.entry().mark {
            Mark::Relation(name) => format!("to_regclass('{name}') IS NOT NULL"),
            Mark::Function(name) => format!("to_regproc('{name}') IS NOT NULL"),
            Mark::Condition(sql) => sql.into(),
        }
    }
}

impl Applied {
    pub(super) async fn find(db: &Client) -> Result<Self, Failure> {
        let marks: Vec<_> = Migration::ALL.iter().map(|it| it.is_applied()).collect();
        let sql = format!("SELECT ARRAY[({}) IS TRUE]", marks.join(") IS TRUE, ("));
        let found: Vec<bool> = db.query_typed_one(&sql, &[]).await?.try_get(0)?;
        let applied = Migration::ALL.iter().zip(found).filter(|(_, is_found)| *is_found);
        Ok(Self(applied.map(|(migration, _)| *migration).collect()))
    }

    pub(super) fn has(&self, migration: Migration) -> bool {
        self.0.contains(&migration)
    }

    /// The other migrations of these parts, in their order.
    pub(super) fn pending(&self, parts: &[Part]) -> Vec<Migration> {
        let all = Migration::ALL.iter().copied();
        all.filter(|it| parts.contains(&it.part()) && !self.has(*it)).collect()
    }
}
