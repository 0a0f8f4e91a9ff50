//! Finds out how much of each migration a store has, and what completes it.
//!
//! A file that ran outside a transaction may have stopped at any statement, and a tool that copies a schema may leave
//! out the triggers. So this looks for each object that the file creates, and runs each of its change checks.
//!
//! A missing index doesn't count, and a disabled trigger is left alone. To complete a partial migration,
//! Flock runs the rest of its file:
//!
//! | what is missing | what happens |
//! |---|---|
//! | the trigger of `05-copies` | The rest also removes the kept copies of deleted birds. Commits wait while it reads `flock_receipts`. |
//! | a trigger of `06-views` | The rest also removes the view rows of deleted birds, and has all views filled again. Commits wait while it reads `flock_view_rows`. |
//! | a table, although later objects of its migration exist | The rest fails, and names the table. An empty one would hide the loss of its rows. |
//! | the function `flock_commit` | No nest starts, because the tables may be a tool's inexact copy. Create the store again. |
//!
//! If you apply the numbered files themselves, give each one transaction, as `psql
//! --single-transaction` does. They also work without, but may then wait for a lock without limit.

use std::sync::LazyLock;

use tokio_postgres::Client;

use crate::store::postgres::failure::Failure;
use crate::store::postgres::migrations::{Migration, SchemaPart};
use crate::store::postgres::quoting::literal;
use crate::store::postgres::schema::statements::{self, Kind, Object};
use crate::store::postgres::schema::step::DdlStep;

/// The artifacts of all migrations, in the order of the files.
static ARTIFACTS: LazyLock<Vec<Artifact>> =
    LazyLock::new(|| Migration::ALL.iter().copied().flat_map(Artifact::all_of).collect());

/// For each of the [`ARTIFACTS`], whether the store has it.
#[derive(Clone, Debug, Default)]
pub(in crate::store::postgres) struct AppliedMigrations(Vec<bool>);

/// Something that a migration leaves in the catalog.
struct Artifact {
    migration: Migration,
    /// `None` for a change to an existing object.
    object: Option<Object>,
    condition: String,
}

/// The names of the tables, views and functions that the migrations create.
pub(in crate::store::postgres) fn object_names() -> impl Iterator<Item = &'static str> {
    let objects = ARTIFACTS.iter().filter_map(|artifact| artifact.object);
    objects
        .filter(|object| matches!(object.kind, Kind::Table | Kind::View | Kind::Function))
        .map(|object| object.name)
}

impl AppliedMigrations {
    pub(in crate::store::postgres) async fn find(db: &Client) -> Result<Self, Failure> {
        let conditions: Vec<_> =
            ARTIFACTS.iter().map(|artifact| artifact.condition.as_str()).collect();
        let sql = format!("SELECT ARRAY[({}) IS TRUE]", conditions.join(") IS TRUE, ("));
        Ok(Self(db.query_typed_one(&sql, &[]).await?.try_get(0)?))
    }

    /// Whether the store has all tables, views and functions of the migration. It may still be incomplete.
    pub(in crate::store::postgres) fn has(&self, migration: Migration) -> bool {
        let can_do_without = |object: Object| object.is_trigger() || object.kind == Kind::Index;
        self.is_begun(migration) && self.missing(migration).all(can_do_without)
    }

    pub(super) fn is_begun(&self, migration: Migration) -> bool {
        self.artifacts(migration).any(|(_, is_found)| is_found)
    }

    pub(super) fn is_complete(&self, migration: Migration) -> bool {
        self.artifacts(migration).all(|(artifact, is_found)| is_found || !artifact.is_required())
    }

    /// The incomplete migrations of these parts, in their order. A part with a partially applied migration counts
    /// even if it isn't in `parts`, because nests without views rely on the triggers for views, too.
    pub(in crate::store::postgres) fn pending(&self, parts: &[SchemaPart]) -> Vec<Migration> {
        let all =
            || Migration::ALL.iter().copied().filter(|migration| !self.is_complete(*migration));
        let partial: Vec<_> =
            all().filter(|migration| self.is_begun(*migration)).map(Migration::part).collect();
        all()
            .filter(|migration| {
                parts.contains(&migration.part()) || partial.contains(&migration.part())
            })
            .collect()
    }

    /// The migrations that must be complete before a nest uses this part, in their order. The core part also needs
    /// the views' triggers, if the store has views. Without them, a nest that has no views would leave wrong rows there.
    pub(super) fn needed_for(&self, part: SchemaPart) -> Vec<Migration> {
        let lacks_triggers = self.has(Migration::Views) && !self.is_complete(Migration::Views);
        let adds_views = part == SchemaPart::Core && lacks_triggers;
        let is_needed = |migration: &Migration| {
            migration.part() == part || (adds_views && migration.part() == SchemaPart::Views)
        };
        Migration::ALL.iter().copied().filter(is_needed).collect()
    }

    /// The step that applies the migration, or the rest of it.
    pub(in crate::store::postgres) fn step(&self, migration: Migration) -> DdlStep {
        let required = self.artifacts(migration).filter(|(artifact, _)| artifact.is_required());
        let conditions: Vec<_> =
            required.map(|(artifact, _)| artifact.condition.as_str()).collect();
        DdlStep {
            title: format!("the migration {}", migration.name()),
            sql: if self.is_begun(migration) {
                self.missing_table_error(migration).unwrap_or_else(|| self.remaining_sql(migration))
            } else {
                migration.sql().into()
            },
            is_done: conditions.join("\n        AND "),
        }
    }

    fn remaining_sql(&self, migration: Migration) -> String {
        let missing: Vec<_> = self.missing(migration).collect();
        let mut sql =
            String::from("-- The store has a part of this migration. This is the rest.\n");
        for statement in statements::split(migration.sql()) {
            if statement.creates.is_none_or(|object| missing.contains(&object)) {
                sql += statement.sql;
            }
        }
        if missing.iter().any(|object| object.is_trigger()) {
            sql += migration.repair_sql();
        }
        sql
    }

    /// A statement that fails, if a table is missing although an object that the file creates later exists. An empty
    /// table in its place would hide the loss of its rows.
    fn missing_table_error(&self, migration: Migration) -> Option<String> {
        let mut objects = self.objects(migration);
        let (table, _) =
            objects.find(|(object, is_found)| object.kind == Kind::Table && !is_found)?;
        let (later, _) = objects.find(|(_, is_found)| *is_found)?;
        let complaint = literal(&format!(
            "{:?} already exists, but the table {} doesn't. Restore that table. If it never had rows, drop the \
             other objects of the migration {}. If these aren't Flock's, give Flock a schema of its own",
            later.name,
            table.name,
            migration.name()
        ));
        Some(format!("DO $$ BEGIN RAISE duplicate_object USING MESSAGE = {complaint}; END $$;\n"))
    }

    fn missing(&self, migration: Migration) -> impl Iterator<Item = Object> {
        self.objects(migration).filter_map(|(object, is_found)| (!is_found).then_some(object))
    }

    fn objects(&self, migration: Migration) -> impl Iterator<Item = (Object, bool)> {
        self.artifacts(migration)
            .filter_map(|(artifact, is_found)| Some((artifact.object?, is_found)))
    }

    fn artifacts(&self, migration: Migration) -> impl Iterator<Item = (&'static Artifact, bool)> {
        let own = ARTIFACTS
            .iter()
            .enumerate()
            .filter(move |(_, artifact)| artifact.migration == migration);
        own.map(|(at, artifact)| (artifact, self.0.get(at) == Some(&true)))
    }
}

impl Artifact {
    fn all_of(migration: Migration) -> impl Iterator<Item = Self> {
        let objects = statements::split(migration.sql()).filter_map(|statement| statement.creates);
        let objects = objects.map(move |object| Self {
            migration,
            object: Some(object),
            condition: object.exists(),
        });
        objects.chain(migration.change_checks().map(move |condition| Self {
            migration,
            object: None,
            condition,
        }))
    }

    /// Indexes aren't required. An administrator may have replaced one with another, and building it again would stop
    /// all commits.
    fn is_required(&self) -> bool {
        self.object.is_none_or(|object| object.kind != Kind::Index)
    }
}
