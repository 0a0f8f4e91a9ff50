//! Revokes what default privileges have granted on Flock's objects in the schema `public`.
//!
//! A host may serve that schema through an API, and give the API's roles every new table. In any other schema, an
//! administrator has set the default privileges up for Flock, so they stay.
//!
//! A grant counts as a default privilege if its grantee has exactly those rights on the object that a new object of the
//! same owner would give it. The nests' role keeps its grants. If that role has none of its own, the roles from which
//! it inherits keep theirs.
//!
//! Only a nest knows the nests' role. So `flockctl` neither runs nor prints a revocation.
//!
//! Each object is treated once, so that an administrator can grant the same rights again on purpose. The mark for that
//! is an explicit grant option of the owner. It gives the owner nothing new.
//!
//! Restoring a dump copies the marks, but also applies the default privileges again. So the marks count only while the
//! comment on `flock_format` has that table's OID, which a restore changes.

use std::sync::Mutex;

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::base::runtime::lock;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::queries::read_rows;
use crate::store::postgres::quoting::literal;
use crate::store::postgres::schema::object_names;
use crate::store::postgres::session::Session;

/// The role whose grants stay.
#[derive(Clone, Copy)]
enum NestsRole<'a> {
    /// The one that runs the statements.
    Current,
    /// The one with which a program has printed a script. An administrator may have run the program with another URL.
    /// So nothing is revoked if this role can't write birds, or belongs to their owner. The nests of an owner revoke the
    /// grants themselves.
    Presumed(&'a str),
}

/// The revocations that a nest has found, but may not run.
#[derive(Debug, Default)]
pub(super) struct PendingRevocations(Mutex<Vec<String>>);

struct Statement {
    sql: String,
    may_run: bool,
}

impl PendingRevocations {
    /// Runs and logs the statements that this user may run, and remembers the others.
    pub(super) async fn revoke(&self, db: &Session) -> Result<(), Failure> {
        if db.is_administrator {
            return Ok(());
        }
        let found = find(db, NestsRole::Current).await?;
        let (allowed, others): (Vec<_>, _) = found.into_iter().partition(|found| found.may_run);
        if !allowed.is_empty() {
            let block = revoking_block(NestsRole::Current);
            db.batch_execute(&format!("SET LOCAL lock_timeout = 3000; {block}")).await?;
        }
        for Statement { sql, .. } in allowed {
            tracing::warn!(
                "to take the default privileges of `public` from Flock's objects, this nest has run: {sql}"
            );
        }
        *lock(&self.0) = others.into_iter().map(|statement| statement.sql).collect();
        Ok(())
    }

    /// Notices that an administrator has run the statements.
    pub(super) async fn check(&self, db: &Session) -> Result<(), Failure> {
        if lock(&self.0).is_empty() { Ok(()) } else { self.revoke(db).await }
    }

    pub(super) fn warning(&self) -> Option<String> {
        let statements = lock(&self.0);
        (!statements.is_empty()).then(|| {
            format!(
                "default privileges have opened Flock's objects in `public` to other roles. As their owner, \
                 run: {};",
                statements.join("; ")
            )
        })
    }
}

/// SQL that ends each transaction which may have created an object, so that no other session sees it with the grants.
pub(super) fn after_ddl(db: &Session) -> String {
    if db.is_administrator { String::new() } else { revoking_block(NestsRole::Current) }
}

/// Like [`after_ddl`], for a script that a program prints as this user.
pub(super) fn after_printed_ddl(user: &str) -> String {
    revoking_block(NestsRole::Presumed(user))
}

fn revoking_block(nests_role: NestsRole<'_>) -> String {
    // The lock is that of `DdlStep::guarded`. Two sessions can't change the rights on an object at the same time.
    format!(
        "
DO $revoke$
DECLARE
    step text;
BEGIN
    IF NOT has_table_privilege('pg_default_acl', 'SELECT') OR NOT has_table_privilege('pg_roles', 'SELECT') THEN
        RETURN;
    ELSIF NOT EXISTS (SELECT FROM pg_default_acl) THEN
        RETURN;
    END IF;
    FOR step IN SELECT statement FROM (\n{}) AS found WHERE pg_has_role(owner, 'USAGE') LOOP
        PERFORM pg_advisory_xact_lock(1181508459, to_regnamespace('public')::oid::integer);
        EXECUTE step;
    END LOOP;
END $revoke$;
",
        query(nests_role)
    )
}

/// The statements for the objects that exist, for a script that a program prints as this user. Empty if none has such a grant.
pub(super) async fn pending(db: &Client, user: &str) -> Result<String, Failure> {
    let found = find(db, NestsRole::Presumed(user)).await?;
    Ok(found.into_iter().map(|statement| statement.sql + ";\n").collect())
}

async fn find(db: &Client, nests_role: NestsRole<'_>) -> Result<Vec<Statement>, Failure> {
    let sql = format!(
        "SELECT statement, pg_has_role(owner, 'USAGE') FROM (\n{}) AS found",
        query(nests_role)
    );
    match db.query_typed(&sql, &[]).await {
        // A server may close its catalog to this user.
        Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => Ok(Vec::new()),
        rows => read_rows(&rows?, |row| {
            Ok(Statement { sql: row.try_get(0)?, may_run: row.try_get(1)? })
        }),
    }
}

fn query(nests_role: NestsRole<'_>) -> String {
    let is_nest = match nests_role {
        NestsRole::Current => "nest.rolname = current_user".into(),
        NestsRole::Presumed(name) => format!(
            "nest.rolname = {} AND NOT pg_has_role(nest.oid, owner, 'MEMBER')
        AND has_table_privilege(nest.oid, to_regclass('flock_birds'), 'UPDATE')",
            literal(name)
        ),
    };
    include_str!("default_privileges.sql")
        .replace("{names}", &Vec::from_iter(object_names()).join(","))
        .replace("{is_nest}", &is_nest)
}
