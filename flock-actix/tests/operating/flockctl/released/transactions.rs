//! Transactions, the errors of jobs, and pending migrations.

#[path = "../../../../../tests/compatibility/released-api/src/species/jar.rs"]
mod jar;

use flock_actix::Flock;
use harness::TempDir;

use self::jar::{JarCalls as _, contend, host, jar, pour};
use crate::common::PATIENCE;
use crate::fixtures::TOKEN;
use crate::flockctl::program::Ctl;
use crate::flockctl::purse::nest;
use crate::flockctl::released::repairs::deploy_and_upgrade;
use crate::flockctl::released::{Script, Shapes};
use crate::flockctl::stores::{on, path, postgres, sqlite};

const ROUTES: &str =
    include_str!("../../../../../tests/compatibility/released-api/src/routes/causes.json");
const OWN: &str = include_str!("transactions.json");

#[tokio::test]
async fn a_script_for_the_release_gets_its_json_and_exit_codes() {
    let folder = TempDir::new().unwrap();
    let store = sqlite(&folder, "jars.db");
    let export = path(&folder, "jars.jsonl");
    let nest = host(Flock::builder("shop")).store(&store).http("127.0.0.1:0").http_token(TOKEN);
    let nest = nest.local().await.unwrap();
    let mut script = Script { ctl: Ctl::of(&nest), shapes: Shapes::of(ROUTES) };
    // The argument is converted.
    script.ctl.ok(r#"call jar-1 put {"cents":"9"}"#);
    on(&store).ok(&format!("store export {export}"));
    let both = tokio::join!(pour(&nest, "one", 4), pour(&nest, "other", 4));
    assert!(matches!(both, (Ok(Ok(_)), Ok(Ok(_)))), "{both:?}");
    contend(&nest).await;
    script.wait_for("status", 0, r#""waits":"#, "cluster");
    let restore = script.ctl.run(&format!("restore jar-1 --export {export} --json"));
    assert!(restore.out.contains(r#""effects":"transaction""#), "{restore:?}");

    jar(&nest, 1).weigh().deadline(PATIENCE).await.unwrap();
    script.wait_for("jobs", 0, "broken", "jobs");
    script.wait_for("failing", 0, "broken", "failing");
}

#[tokio::test]
async fn a_script_for_the_release_includes_stranded_birds_in_an_undo() {
    let folder = TempDir::new().unwrap();
    let store = sqlite(&folder, "purses.db");
    deploy_and_upgrade(&store).await;
    let nest = nest(&store, "first").await;
    let mut script = Script { ctl: Ctl::of(&nest), shapes: Shapes::of(OWN) };
    script.expect("undo-upgrade purse 2 --stranded", 8, "undone");
}

#[test]
fn a_script_for_the_release_gets_the_pending_migrations() {
    let Some(server) = postgres() else { return };
    let mut script = Script { ctl: Ctl::default(), shapes: Shapes::of(OWN) };
    script.expect(&format!("store schema --store {}", server.url()), 0, "schema");
    assert_eq!(script.shapes.unseen().collect::<Vec<_>>(), ["/undone/splitting"]);
    assert!(on(&server.url()).ok("store schema").contains("CREATE TABLE"));
}
