//! Calls, flags, jobs, the inbox and plain exports. Most of these commands print the JSON of their route.

#[path = "../../../../../tests/compatibility/released-api/src/species/wallet.rs"]
mod wallet;

use flock_actix::Flock;
use harness::TempDir;
use serde_json::Value;

use self::wallet::{WalletCalls as _, host, wallet};
use crate::common::PATIENCE;
use crate::fixtures::TOKEN;
use crate::flockctl::program::Ctl;
use crate::flockctl::purse::nest;
use crate::flockctl::released::repairs::deploy_and_upgrade;
use crate::flockctl::released::{Script, Shapes};
use crate::flockctl::stores::{on, sqlite};

const ROUTES: &str =
    include_str!("../../../../../tests/compatibility/released-api/src/routes/jobs_and_inbox.json");

#[tokio::test]
async fn a_script_for_the_release_gets_its_json_and_exit_codes() {
    let folder = TempDir::new().unwrap();
    let store = sqlite(&folder, "wallets.db");
    let nest = host(Flock::builder("shop")).store(&store).http("127.0.0.1:0").http_token(TOKEN);
    let nest = nest.local().await.unwrap();
    let mut script = Script { ctl: Ctl::of(&nest), shapes: Shapes::of(ROUTES) };
    call_and_unflag(&mut script);

    wallet(&nest, 1).export().deadline(PATIENCE).await.unwrap().unwrap();
    let row = r#"INSERT INTO flock_inbox_shop VALUES ('wallet-2', 'book', '{"cents": -100}')"#;
    rusqlite::Connection::open(folder.path().join("wallets.db"))
        .unwrap()
        .execute_batch(row)
        .unwrap();
    script.wait_for("bird wallet-1", 0, "broken", "bird");
    // An event has the error before the store does.
    script.wait_for("bird wallet-1", 0, r#""error":"broken""#, "bird");
    script.wait_for("jobs", 0, r#""waiting":1"#, "jobs");
    script.wait_for("inbox", 0, r#""failing":1"#, "inbox");
    script.wait_for("failing", 0, "overdrawn", "failing");
    let export = on(&store).ok("store export - --plain");
    for action in [
        "restart wallet-1 --job first",
        "restart wallet-1",
        "jobs pause Export",
        "jobs resume Export",
    ] {
        script.expect(action, 0, "done");
    }
    script.expect("drop wallet-1 --work first --yes", 0, "changed");
    script.expect("retry wallet-2 --kind inbox", 0, "changed");
    assert_eq!(script.shapes.unseen().collect::<Vec<_>>(), ["/jobs/silent"]);

    script.shapes = Shapes::of(include_str!("jobs_and_inbox.json"));
    for line in export.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()) {
        script.shapes.check(line["type"].as_str().unwrap(), &line);
    }
    restore(&mut script, &sqlite(&folder, "purses.db")).await;
    assert_eq!(script.shapes.unseen().next(), None);
}

fn call_and_unflag(script: &mut Script) {
    script.expect("flagged", 0, "flagged");
    script.expect(r#"call wallet-1 book {"cents":5} --key ticket"#, 0, "call");
    script.expect(r#"call wallet-1 book {"cents":-9}"#, 1, "call");
    script.wait_for("flagged", 7, "stranded", "flagged");
    script.expect("unflag wallet-1", 0, "unflag");
    for (arguments, code) in [
        ("unflag --species wallet", 3),
        ("call wallet-1 book", 2),
        ("restart nobody", 3),
        ("jobs pause Nothing", 1),
    ] {
        script.ctl.fails(arguments, code, "");
    }
}

async fn restore(script: &mut Script, store: &str) {
    deploy_and_upgrade(store).await;
    let nest = nest(store, "first").await;
    script.ctl = Ctl::of(&nest);
    let copies = script.ctl.json("copies purse-1");
    let copy = copies["copies"][0]["id"].as_str().unwrap();
    script.expect(&format!("restore purse-1 --copy {copy}"), 8, "restored");
    script.expect("undo-upgrade purse 2 --changed", 8, "undone");
}
