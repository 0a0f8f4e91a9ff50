//! Lists the DDL that is pending, for an administrator. It changes nothing.

use std::time::Duration;

use tokio_postgres::Client;

use crate::store::StoreError;
use crate::store::credentials::Credentials;
use crate::store::ddl::{Script, Wanted};
use crate::store::postgres::connection::{Dialer, Purpose};
use crate::store::postgres::default_privileges;
use crate::store::postgres::failure::Failure;
use crate::store::postgres::location::StoreLocation;
use crate::store::postgres::migrations::SchemaPart;
use crate::store::postgres::quoting::literal;
use crate::store::postgres::schema::{self, AppliedMigrations, DdlStep};
use crate::store::postgres::views::database_views;
use crate::store::postgres::views::indexes::FoundIndex;
use crate::store::postgres::views::statistics::LackingStatistics;
use crate::store::postgres::{access, inbox};
use crate::store::views::Declaration;

/// For all queries together. They read little but the catalog.
const LIMIT: Duration = Duration::from_secs(30);

pub(in crate::store) async fn pending(
    url: &str,
    credentials: Credentials,
    wanted: &Wanted,
) -> Result<Script, StoreError> {
    let dialer = Dialer::new(url, credentials, Purpose::Reading)?;
    let connection = dialer.connect().await.map_err(|error| error.of(dialer.settings()))?;
    let db = connection.client();
    let listed = tokio::time::timeout(LIMIT, list(&db, &dialer, wanted)).await;
    let failure = match listed.unwrap_or(Err(Failure::TimedOut)) {
        Ok(script) => return Ok(script),
        Err(failure) => failure,
    };
    let explained = access::explain(&db, &failure).await;
    Err(explained.unwrap_or_else(|| failure.without_effect()).of(dialer.settings()))
}

async fn list(db: &Client, dialer: &Dialer, wanted: &Wanted) -> Result<Script, Failure> {
    let location = StoreLocation::find(db).await?;
    if !schema::is_named(db, dialer.settings()).await? {
        location.check_no_second_store()?;
    }
    schema::check_has_functions(db).await?;
    if location.has_tables {
        schema::check_is_not_split(db).await?;
    }
    let begin = format!("SET LOCAL search_path = {};", search_path(db, &location).await?);
    let mut script = Script::new(location.to_string());
    let mut end = String::new();
    if location.schema()? == "public" && matches!(wanted, Wanted::Program { .. }) {
        let revocations = default_privileges::pending(db, &location.user).await?;
        if !revocations.is_empty() {
            script.add("the revocation of default privileges", &format!("{begin}\n{revocations}"));
        }
        end = default_privileges::after_printed_ddl(&location.user);
    }
    let mut add =
        |step: DdlStep| script.add(&step.title, &format!("{begin}\n{}{end}", step.guarded()));

    let parts = [
        Some(SchemaPart::Core),
        wanted.needs_views().then_some(SchemaPart::Views),
        wanted.needs_inbox().then_some(SchemaPart::Inbox),
    ];
    let parts: Vec<_> = parts.into_iter().flatten().collect();
    let applied = AppliedMigrations::find(db).await?;
    for migration in applied.pending(&parts) {
        add(applied.step(migration));
    }
    let Wanted::Program { flock, views, has_inbox } = wanted else { return Ok(script) };
    if *has_inbox {
        for step in inbox::steps(flock)? {
            if !step.is_done(db).await? {
                add(step);
            }
        }
    }
    let mut later = Vec::new();
    for view in views {
        match database_views::pending(db, flock, view).await? {
            Some(steps) => steps.into_iter().for_each(&mut add),
            None => later.push(view.name),
        }
    }
    let indexed = views.iter().filter(|view| view.is_indexed());
    let columns: Vec<_> = indexed.flat_map(|view| view.columns).copied().collect();
    let statistics = LackingStatistics::find(db, &columns, location.schema()?).await?;
    if !statistics.is_empty() {
        script.add("the statistics of columns", &statistics.sql());
    }
    // Last, because they can take long.
    let mut seen = Vec::new();
    for index in views.iter().flat_map(Declaration::all_indexes) {
        let found = FoundIndex::find(db, index, location.schema()?).await?;
        if !found.is_usable() && !seen.contains(&index) {
            script.add_bare(&format!("the index {}", found.sql.name), &found.statements());
        }
        seen.push(index);
    }
    later.into_iter().for_each(|view| script.defer(view));
    Ok(script)
}

/// The store's schema, and then the others that this user searches. The administrator may search none of them.
async fn search_path(db: &Client, location: &StoreLocation) -> Result<String, Failure> {
    let home = location.schema()?;
    let row = db.query_typed_one("SELECT current_schemas(false)::text[]", &[]).await?;
    let others = row.try_get::<_, Vec<&str>>(0)?.into_iter().filter(|schema| *schema != home);
    Ok([home].into_iter().chain(others).map(literal).collect::<Vec<_>>().join(", "))
}
