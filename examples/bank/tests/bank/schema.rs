//! An administrator who grants no `CREATE` sets the bank up, as the manual says.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::{Postgres, retry};

use crate::database::{BALANCES, Database};
use crate::server::{RELEASE_1, RELEASE_2, Server};

const MANUAL: &str = include_str!("../../../starter/operations/postgres-roles.md");

#[test]
fn both_releases_run_on_the_printed_schema_without_the_right_to_create() -> Result<()> {
    if !Postgres::is_installed() {
        return Ok(());
    }
    let (_, section) =
        MANUAL.split_once("## Applying the schema yourself").context("no section")?;
    let mut blocks =
        section.split("```sql").skip(1).filter_map(|block| Some(block.split_once("```")?.0));
    let server = Postgres::start()?;
    let url = server.url().replace("//postgres@", "//bank@") + "?schema=flock";
    server.query(blocks.next().context("no roles")?)?;
    let file = server.write_file("flock.sql", print_schema(RELEASE_1, &url)?)?;
    let mut psql = server.postgres_command("psql")?;
    psql.args(["-X", "-v", "ON_ERROR_STOP=1", "-c", "SET ROLE flock_owner", "-f"]);
    let applied = psql.arg(file).arg(server.url()).output()?;
    ensure!(applied.status.success(), "{applied:?}");
    server.query("CREATE ROLE web; ALTER USER postgres SET search_path = flock")?;
    server.query(blocks.next().context("no grants")?)?;
    server.query("ALTER USER postgres SET role = web")?;

    let as_web = Database::Postgres(server);
    for (release, balance) in [(RELEASE_1, "7|10500"), (RELEASE_2, "7|11000")] {
        let pending = print_schema(release, &url)?;
        ensure!(pending.ends_with("-- Nothing is pending.\n"), "{pending}");
        let nest = Server::start_at(release, "nest-1", &url)?;
        retry(|| as_web.credit(7, r#"{"cents": 500}"#))?;
        as_web.wait_for(BALANCES, &[balance])?;
        nest.stop()?;
    }
    Ok(())
}

fn print_schema(release: &str, url: &str) -> Result<String> {
    let output = Command::new(release).arg("schema").env("DATABASE_URL", url).output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}
