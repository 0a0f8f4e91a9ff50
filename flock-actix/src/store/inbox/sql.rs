//! What the inboxes in SQLite and in PostgreSQL have in common. The statements have PostgreSQL's
//! placeholders, and the first is the flock.

use crate::store::StoreError;
use crate::store::inbox::{Order, RowId};
use crate::store::sql::{damaged, name_in_sql};

/// The number in the table `flock_inboxes`.
pub(in crate::store) const FORMAT: i32 = 1;

/// The flock and the format of the inbox that has this view.
pub(in crate::store) const OWNER: &str = "SELECT flock, format FROM flock_inboxes WHERE name = $1";

/// The condition that a row fails. `IS NOT NULL` is redundant, but lets the planner use the partial index.
pub(in crate::store) const FAILS: &str = "error IS NOT NULL AND error <> ''";

/// The relations into which users insert. Both prefixes have 12 bytes, on which PostgreSQL's triggers rely.
pub(in crate::store) struct Names {
    /// The view with three columns.
    pub(in crate::store) inbox: String,
    /// The relation that also has an id.
    pub(in crate::store) calls: String,
}

impl Names {
    pub(in crate::store) fn of(flock: &str) -> Result<Self, StoreError> {
        let ending = name_in_sql(flock);
        if ending.len() > 51 {
            let why = "the flock's name has more than 51 bytes, which is too long for an inbox";
            return Err(StoreError::misconfigured(why));
        }
        Ok(Self { inbox: format!("flock_inbox_{ending}"), calls: format!("flock_calls_{ending}") })
    }

    /// Completes the DDL of one inbox. `flock` is a literal of SQL, and comes last because it may have braces.
    pub(in crate::store) fn fill_in(&self, ddl: &str, flock: &str) -> String {
        ddl.replace("{inbox}", &self.inbox)
            .replace("{calls}", &self.calls)
            .replace("{flock}", flock)
    }
}

pub(in crate::store) fn check_owner(
    flock: &str,
    owner: &str,
    format: i32,
) -> Result<(), StoreError> {
    let text = match format {
        FORMAT if owner == flock => return Ok(()),
        FORMAT => format!(
            "the flock {owner:?} has an inbox with the same name in SQL. Give each flock its own schema or file"
        ),
        _ => "its inbox has a newer format. Run the version of Flock that wrote it".into(),
    };
    Err(StoreError::misconfigured(text))
}

pub(in crate::store) fn not_listed(view: &str) -> StoreError {
    StoreError::misconfigured(format!(
        "{view} exists, but isn't this flock's inbox. Rename or drop it, and start again"
    ))
}

/// The query that counts the rows of each method. Its parameters are the flock and the limit. `bytes` returns the SQL
/// that converts a text to bytes, and `micros` the SQL that converts a time to microseconds since 1970.
pub(in crate::store) fn count(bytes: fn(&str) -> String, micros: fn(&str) -> String) -> String {
    format!(
        "SELECT {}, count(*), count(nullif(error, '')), {} FROM flock_inbox WHERE flock = $1
         GROUP BY method ORDER BY 2 DESC, 1 LIMIT $2",
        bytes("method"),
        micros("min(inserted_at)")
    )
}

/// The statement that carries out an order, and its arguments between the flock and the limit.
pub(in crate::store) struct Statement {
    pub(in crate::store) sql: String,
    pub(in crate::store) bird: Option<String>,
    pub(in crate::store) work: Option<String>,
    pub(in crate::store) until: i64,
}

impl Statement {
    pub(in crate::store) fn of(order: &Order) -> Self {
        let action = match order {
            Order::Retry(_) => {
                "UPDATE flock_inbox SET error = NULL, failures = 0, failed_at = NULL, retry_at = NULL"
            }
            Order::Drop(_) | Order::Erase(_) => "DELETE FROM flock_inbox",
        };
        let (bird, work, until) = match order {
            Order::Retry(failing) | Order::Drop(failing) => {
                (failing.bird.clone(), failing.work.clone(), Some(failing.until))
            }
            Order::Erase(bird) => (Some(bird.clone()), None, None),
        };
        let conditions = [
            Some("flock = $1"),
            bird.as_ref().map(|_| "bird = $2"),
            work.as_ref().map(|_| "$3 IN (method, CAST(id AS text))"),
            until.map(|_| FAILS),
            until.map(|_| "coalesce(failed_at, 0) <= $4"),
        ];
        let conditions = conditions.into_iter().flatten().collect::<Vec<_>>().join(" AND ");
        let sql = format!(
            "{action} WHERE id IN (SELECT id FROM flock_inbox WHERE {conditions} LIMIT $5)"
        );
        Self { sql, bird, work, until: until.unwrap_or(0) }
    }
}

pub(in crate::store) fn row_id(number: i64, key: &[u8]) -> Result<RowId, StoreError> {
    let key = key.try_into().map_err(|_| damaged("a key in flock_inbox doesn't have 16 bytes"))?;
    Ok(RowId { number, key })
}
