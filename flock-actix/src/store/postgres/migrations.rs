//! The list of migrations, whose SQL is in the folder of this name.
//!
//! No table records which of them a store has: a test suite's clean-up would empty it.
//! Nor would it show that a file has stopped halfway. `schema::applied` asks the
//! catalog instead.

macro_rules! migrations {
    ($($variant:ident: $file:literal, $part:ident, $change_checks:expr;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Migration {
            $($variant,)*
        }

        impl Migration {
            pub(super) const ALL: &[Self] = &[$(Self::$variant),*];

            const fn info(self) -> MigrationInfo {
                match self {
                    $(Self::$variant => MigrationInfo {
                        name: $file,
                        sql: include_str!(concat!("migrations/", $file, ".sql")),
                        part: SchemaPart::$part,
                        change_checks: &$change_checks,
                    },)*
                }
            }
        }
    };
}

// To add a migration, write `migrations/NN-name.sql` with the next number, and add one line at the end of this list:
// a name for Rust, the file, its `SchemaPart`, and a `ChangeCheck` for each change to an existing object. An object
// that the file creates needs no check.
//
// - The file runs as one transaction, in the store's schema, after the earlier files of its part, and once. Its
//   `lock_timeout` is 3 s. Lower that before a lock for which commits, inserts or queries would wait.
// - To complete a file, Flock runs it again without the `CREATE` statements whose objects exist. So all other
//   statements must be repeatable. Each must also work outside a transaction. `schema::statements` splits the file.
// - Never change what a released file creates. Write a changed function out in full, with its settings.
// - The release before must still open the store. So keep each name and signature, and never overload a function.
// - A nest that needs its part doesn't start without it. Only a check reads a store that may lack it.
// - What belongs to one flock is no migration, but a `DdlStep`: see `inbox::steps` and `database_views::pending`.
migrations! {
    Birds: "01-birds", Core, [ChangeCheck::Settings("flock_expire")];
    Maps: "02-maps", Core, [ChangeCheck::Settings("flock_expire_receipts")];
    NamedMaps: "03-named-maps", Core, [];
    Batches: "04-batches", Core, [ChangeCheck::Settings("flock_try_clear")];
    Copies: "05-copies", Core, [];
    Views: "06-views", Views, [ChangeCheck::Settings("flock_view_fill_entries")];
    Witnesses: "07-witnesses", Views, [ChangeCheck::Condition(MISSING_READS_THE_ROWS), ChangeCheck::Body("flock_view_notice", "view_id <> 0")];
    Logs: "08-logs", Core, [ChangeCheck::Settings("flock_read_without_trash")];
    Wakes: "09-wakes", Core, [];
    Inbox: "10-inbox", Inbox, [ChangeCheck::Settings("flock_inbox_take")];
    TakenRows: "11-taken-rows", Inbox, [ChangeCheck::Body("flock_inbox_heads", "due.bird")];
    Calls: "12-calls", Inbox, [ChangeCheck::Condition(REPLICAS_FOLLOW_IDS)];
    Writes: "13-writes", Core, [ChangeCheck::Body("flock_wake", "with_entries")];
    Groups: "14-groups", Core, [];
    Versions: "15-versions", Core, [ChangeCheck::Body("flock_announce", "a newer version of Flock")];
}

const REPLICAS_FOLLOW_IDS: &str = "EXISTS (
        SELECT FROM pg_trigger WHERE tgrelid = to_regclass('flock_inbox') AND tgname = 'flock_follow_ids' AND tgenabled <> 'O')";

pub(super) const MISSING_READS_THE_ROWS: &str = "EXISTS (
        SELECT FROM pg_rewrite AS r JOIN pg_depend ON classid = r.tableoid AND objid = r.oid
        WHERE ev_class = to_regclass('flock_view_missing') AND refobjid = to_regclass('flock_view_rows'))";

/// Which nests apply a migration. No part's migrations need those of another, apart from `Birds` and `Maps`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SchemaPart {
    /// All nests.
    Core,
    /// Those with a view. Without this part, commits run no trigger.
    Views,
    /// Those with an inbox method.
    Inbox,
}

/// How to tell from the catalog that a migration has changed an existing object. No later migration may make the
/// check false.
enum ChangeCheck {
    /// This function has settings.
    Settings(&'static str),
    /// This function's body has this text.
    Body(&'static str, &'static str),
    /// An expression that reads only the catalog, and doesn't fail in an empty database.
    Condition(&'static str),
}

struct MigrationInfo {
    name: &'static str,
    sql: &'static str,
    part: SchemaPart,
    change_checks: &'static [ChangeCheck],
}

impl SchemaPart {
    pub(super) fn migrations(self) -> impl Iterator<Item = Migration> {
        Migration::ALL.iter().copied().filter(move |migration| migration.part() == self)
    }
}

impl Migration {
    /// The file's name, without `.sql`.
    pub(super) const fn name(self) -> &'static str {
        self.info().name
    }

    pub(super) const fn sql(self) -> &'static str {
        self.info().sql
    }

    pub(super) const fn part(self) -> SchemaPart {
        self.info().part
    }

    /// A condition in SQL for each of its change checks.
    pub(super) fn change_checks(self) -> impl Iterator<Item = String> {
        let function = |name: &str, has: &str| {
            format!("EXISTS (SELECT FROM pg_proc WHERE oid = to_regproc('{name}') AND {has})")
        };
        self.info().change_checks.iter().map(move |check| match *check {
            ChangeCheck::Settings(name) => function(name, "proconfig IS NOT NULL"),
            ChangeCheck::Body(name, text) => {
                function(name, &format!("strpos(prosrc, '{text}') > 0"))
            }
            ChangeCheck::Condition(sql) => sql.into(),
        })
    }

    /// SQL that repairs the data of a store that nests have used while this migration's triggers were missing.
    pub(super) const fn repair_sql(self) -> &'static str {
        match self {
            Self::Copies => include_str!("schema/repair-copies.sql"),
            Self::Views => include_str!("schema/repair-views.sql"),
            _ => "",
        }
    }
}
