//! The DDL that follows an inbox's first view: the view `flock_calls_…`, and the guards of the first view.
//!
//! The first view keeps its rule, and so takes no `COPY`. With a trigger instead, a large insert would be ten times
//! slower, and a session that runs no triggers would lose its rows without an error.

use crate::store::StoreError;
use crate::store::inbox::sql::Names;
use crate::store::postgres::quoting::literal;
use crate::store::postgres::schema::DdlStep;

/// These follow the first view, and need [`Migration::Calls`](crate::store::postgres::migrations::Migration::Calls).
pub(super) fn steps(flock: &str) -> Result<[DdlStep; 2], StoreError> {
    let names = Names::of(flock)?;
    let step = |title, sql, view: &str| DdlStep {
        title,
        sql: names.fill_in(sql, &literal(flock)),
        is_done: format!(
            "EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass('{view}') AND tgname = 'flock_refuse_update')"
        ),
    };
    let Names { inbox, calls } = &names;
    Ok([
        step(format!("the view {calls}"), include_str!("calls.sql"), calls),
        step(format!("the guards of {inbox}"), include_str!("guards.sql"), inbox),
    ])
}
