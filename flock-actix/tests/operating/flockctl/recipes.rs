//! Runs the commands of `docs/operate/recipes.md`, as they stand there.

use std::process::Command;

use flock_actix::Flock;
use flock_actix::calls::CallError;
use harness::TempDir;

use crate::fixtures::{TOKEN, repository_file};
use crate::flockctl::program::{Ctl, Run};
use crate::flockctl::stores::{both, postgres};
use crate::flockctl::users::{
    Database, User, UserCalls as _, prices, profile, renamed, shop, user, without_species,
};

/// Answers flockctl's questions, and lets `psql` reach the store. For SQLite, the test has run the query.
const SHELL: &str = r#"
    set -e -o pipefail
    flockctl() { if [ "$1" = bird ]; then "$FLOCKCTL" "$@"; else "$FLOCKCTL" "$@" --yes; fi; }
    psql() { if [ "$PSQL" ]; then "$PSQL" --no-psqlrc "$@" "$STORE"; else printf %s "$ROWS"; fi; }
"#;

/// The blocks of code in this language, in the section with this heading.
fn blocks(heading: &str, language: &str) -> Vec<String> {
    let page = repository_file("docs/operate/recipes.md");
    let section = page.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
    let starts =
        section.split(&format!("```{language}\n")).skip(1).map(String::from).collect::<Vec<_>>();
    starts.iter().map(|rest| rest.split("```").next().unwrap().to_owned()).collect()
}

fn cook(heading: &str, nest: &Flock, database: &Database<'_>) {
    let script = blocks(heading, "sh").concat();
    let folder = TempDir::new().unwrap();
    let mut shell = Command::new("bash");
    shell.args(["-c", &format!("{SHELL}{script}")]).current_dir(folder.path()).envs([
        ("FLOCKCTL", env!("CARGO_BIN_EXE_flockctl")),
        ("FLOCK_URL", &nest.http_address().unwrap().to_string()),
        ("FLOCK_TOKEN", TOKEN),
        ("STORE", database.store),
    ]);
    match (database.sqlite(), script.split('"').nth(1).filter(|_| script.contains("psql"))) {
        (Some(file), Some(query)) => shell.env("ROWS", as_csv(&file, query)),
        (Some(_), None) => &mut shell,
        (None, _) => shell
            .env("PSQL", database.server.unwrap().postgres_command("psql").unwrap().get_program()),
    };
    let run = Run::of(&mut shell);
    assert_eq!(run.code, 0, "{heading}: {run:?}");
}

fn as_csv(file: &rusqlite::Connection, query: &str) -> String {
    let mut query = file.prepare(&query.replace("json_build_object", "json_object")).unwrap();
    let header = Vec::from_iter(query.column_names()).join(",") + "\n";
    let columns = query.column_count();
    let rows = query.query_map([], |row| {
        let quoted =
            |index| format!("\"{}\"", row.get_unwrap::<_, String>(index).replace('"', "\"\""));
        Ok((0..columns).map(quoted).collect::<Vec<_>>().join(",") + "\n")
    });
    header + &rows.unwrap().map(Result::unwrap).collect::<String>()
}

/// The recipes share a flock, because each start of PostgreSQL takes a second.
#[tokio::test]
async fn the_recipes_do_what_they_say() {
    let folder = TempDir::new().unwrap();
    let server = postgres();
    for store in both(&folder, server.as_ref()) {
        let database = Database { store: &store, server: server.as_ref() };
        let nest = shop(&store, 10).await;
        support_case(&nest, &database).await;
        backfill(&nest, &database).await;
        price_rise(&nest, &database).await;
        retention(&nest, &database).await;
        erasure(&nest, &database).await;
        renaming(nest, &database).await;
    }
}

async fn support_case(nest: &Flock, database: &Database<'_>) {
    cook("A support case", nest, database);
    assert_eq!(profile(nest, 7).await.name, "Ada");
    assert_eq!(user(nest, 7).home().await.unwrap().unwrap().city, "Paris");
}

async fn backfill(nest: &Flock, database: &Database<'_>) {
    database.execute(
        "CREATE TABLE customers (id bigint, country text);
         INSERT INTO customers VALUES (1, 'Korea, \"South\"'), (2, 'Côte d''Ivoire'), (99, 'Peru')",
    );
    cook("A backfill", nest, database);
    assert_eq!(profile(nest, 1).await.country.unwrap(), "Korea, \"South\"");
    assert_eq!(profile(nest, 2).await.country.unwrap(), "Côte d'Ivoire");
    assert_eq!(database.number("SELECT count(country) FROM shop_users").unwrap(), 2);
}

async fn price_rise(nest: &Flock, database: &Database<'_>) {
    cook("A price rise", nest, database);
    assert_eq!(prices(nest).await, Vec::from_iter((0..10).map(|id| (id, 150))));
    for _ in 0..2 {
        raise_in_rust(nest).await.unwrap();
    }
    assert_eq!(prices(nest).await, Vec::from_iter((0..10).map(|id| (id, 200))));
}

async fn raise_in_rust(flock: &Flock) -> anyhow::Result<()> {
    let mut users = flock.each::<User>().per_second(200);
    while let Some(user) = users.next().await? {
        let outcome = user.raise(50).once("rise-2027").if_exists().await;
        println!("{}: {outcome:?}", user.name());
    }
    Ok(())
}

async fn retention(nest: &Flock, database: &Database<'_>) {
    cook("Retention", nest, database);
    assert_eq!(prices(nest).await, Vec::from_iter((4..10).map(|id| (id, 200))));
}

async fn erasure(nest: &Flock, database: &Database<'_>) {
    let keyed_call = async |id| user(nest, id).home().once("key").await;
    for id in [7, 8] {
        keyed_call(id).await.unwrap();
    }
    cook("Erasing", nest, database);
    assert_eq!(prices(nest).await, [(5, 200), (9, 200)]);
    assert_eq!(
        [keyed_call(7).await, keyed_call(8).await],
        [Err(CallError::Erased), Err(CallError::Erased)]
    );
}

async fn renaming(nest: Flock, database: &Database<'_>) {
    let execute = |sql: &str| {
        let for_sqlite = sql.replace("CREATE OR REPLACE VIEW", "DROP VIEW report; CREATE VIEW");
        database.execute(if database.sqlite().is_some() { &for_sqlite } else { sql });
    };
    let report = || database.number("SELECT sum(cents) FROM report").unwrap();
    let [before, after] = &blocks("Renaming", "sql")[..] else { panic!("the recipe has changed") };
    execute("CREATE VIEW report AS SELECT id, cents FROM shop_users");
    execute(before);

    nest.leave().await.unwrap();
    let nest = without_species(database.store).species::<renamed::User>().local().await.unwrap();
    let ctl = Ctl::of(&nest);
    ctl.ok(r#"call user-5 raise {"cents":1}"#);
    assert_eq!(report(), 400);
    harness::retry(|| database.number("SELECT sum(price) FROM shop_users")).unwrap();
    execute(after);
    assert_eq!(report(), 401);
}
