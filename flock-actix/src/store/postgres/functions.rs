//! Finds out which of the optional functions for birds a user can call.

use tokio_postgres::Client;
use tokio_postgres::types::Type;

use crate::store::postgres::failure::Failure;
use crate::store::postgres::migrations::Migration;
use crate::store::postgres::schema::AppliedMigrations;

/// The functions that a user can call. Each variant includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Functions {
    #[default]
    Required,
    ForNamedMaps,
    ForBatches,
    ForCopies,
    ForLogs,
    ForWakes,
    ForWrites,
    ForGroups,
}

/// Each level with its migration, and the functions and tables for which it needs rights.
const LEVELS: [(Functions, Migration, &[&str]); 7] = [
    (Functions::ForNamedMaps, Migration::NamedMaps, &["flock_clear"]),
    (
        Functions::ForBatches,
        Migration::Batches,
        &["flock_try_commit", "flock_try_change", "flock_try_clear", "flock_preview"],
    ),
    (Functions::ForCopies, Migration::Copies, &["flock_list_receipts"]),
    (
        Functions::ForLogs,
        Migration::Logs,
        &[
            "flock_trash",
            "flock_trash_first",
            "flock_add_trash",
            "flock_sweep",
            "flock_read_without_trash",
        ],
    ),
    (Functions::ForWakes, Migration::Wakes, &["flock_wake"]),
    (Functions::ForWrites, Migration::Writes, &["flock_write"]),
    (Functions::ForGroups, Migration::Groups, &["flock_check_groups"]),
];

/// Returns those of the objects for which the user lacks a right, each with that right.
const FORBIDDEN: &str = "
    SELECT name, 'EXECUTE ON FUNCTION ' || name FROM unnest($1) AS name
    WHERE NOT has_function_privilege(to_regproc(name), 'EXECUTE')
    UNION ALL
    SELECT name, string_agg(privilege, ', ') || ' ON ' || name
    FROM unnest($1) AS name, unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) AS privilege
    WHERE NOT has_table_privilege(to_regclass(name), privilege) GROUP BY name";

/// What a user can do with the migrations that a store has.
#[derive(Clone, Debug, Default)]
pub(super) struct UsableFunctions {
    pub(super) functions: Functions,
    /// Each migration that the user can't use, with a right that it lacks.
    pub(super) missing_rights: Vec<(Migration, String)>,
}

impl UsableFunctions {
    pub(super) async fn find(db: &Client, applied: &AppliedMigrations) -> Result<Self, Failure> {
        let names: Vec<_> = LEVELS.iter().flat_map(|(_, _, names)| *names).collect();
        let forbidden = db.query_typed(FORBIDDEN, &[(&names, Type::TEXT_ARRAY)]).await?;
        let mut usable = Self::default();
        let mut is_unbroken = true;
        for (functions, migration, names) in LEVELS {
            for row in &forbidden {
                if names.contains(&row.try_get(0)?) {
                    usable.missing_rights.push((migration, row.try_get(1)?));
                }
            }
            is_unbroken &= applied.has(migration) && usable.missing_rights.is_empty();
            if is_unbroken {
                usable.functions = functions;
            }
        }
        Ok(usable)
    }
}

impl Functions {
    pub(super) async fn for_reading(db: &Client) -> Result<Self, Failure> {
        let sql = "SELECT has_table_privilege(to_regclass('flock_trash'), 'SELECT') IS TRUE,
                          has_function_privilege(to_regproc('flock_preview'), 'EXECUTE') IS TRUE";
        let row = db.query_typed_one(sql, &[]).await?;
        Ok(match (row.try_get(0)?, row.try_get(1)?) {
            (true, _) => Self::ForLogs,
            (false, true) => Self::ForBatches,
            (false, false) => Self::Required,
        })
    }
}
