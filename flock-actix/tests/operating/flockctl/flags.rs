//! What a restore says of the changes that it discards: `flagged` and `unflag`.

use flock_actix::calls::CallError;
use harness::TempDir;
use serde_json::{Value, json};

use crate::flockctl::program::{Ctl, Run, row};
use crate::flockctl::purse::first::PurseCalls as _;
use crate::flockctl::purse::{faulty, nest, purse};
use crate::flockctl::restores::{coins, copies, upgraded};
use crate::flockctl::stores::{both, on, postgres};

#[tokio::test]
async fn birds_that_lose_answered_changes_are_named_before_and_until_they_are_unflagged() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    for store in both(&folder, server.as_ref()) {
        let canary = upgraded(&store, 0..4).await;
        for id in 1..4 {
            let purse = canary.by_id::<faulty::Purse>(id).unwrap();
            faulty::PurseCalls::put(&purse, "c".into(), 1).once("credit").await.unwrap();
        }
        canary.leave().await.unwrap();

        let first = nest(&store, "first").await;
        let ctl = Ctl::of(&first);
        let asked = ctl
            .run(&format!("restore purse-1 --copy {}", copies(&ctl, 1)[0]["id"].as_str().unwrap()));
        assert!(
            asked.code == 8 && asked.out.contains("purse-1 loses the answered changes"),
            "{asked:?}"
        );
        let asked = ctl.run("undo-upgrade purse 2 --changed");
        assert!(
            asked.out.contains("LOSES ANSWERED CHANGES\npurse-1\npurse-2\npurse-3\n"),
            "{asked:?}"
        );
        assert!(asked.code == 8 && asked.err.contains("last resort"), "{asked:?}");
        assert_eq!(ctl.ok("flagged").trim(), "no bird is flagged");
        let losing = json!(["purse-1", "purse-2", "purse-3"]);
        assert_eq!(ctl.json("undo-upgrade purse 2 --changed --yes")["losing"], losing);
        let repeat = purse(&first, 1).put("c".into(), 1).once("credit").await;
        assert_eq!((repeat, &*coins(&first, 1).await), (Err(CallError::Discarded), "a b"));
        first.leave().await.unwrap();

        let nest = nest(&store, "first").await;
        let ctl = Ctl::of(&nest);
        ctl.until("status", |run| {
            run.out.contains("have lost answered changes in a restore. This concerns 3")
        });
        let flagged = ctl.run("flagged");
        assert_eq!(flagged.code, 7);
        assert_eq!(row(&flagged.out, "purse-2"), ["purse-2", "purse", "lost", "changes", "-"]);
        ctl.with("FLOCK_TOKEN", "a-wrong-token-of-enough-bytes").fails(
            "unflag purse-1",
            5,
            "token",
        );
        assert_eq!(ctl.ok("unflag purse-1").trim(), "lowered 1 flag");
        ctl.fails("unflag purse-1", 3, "no such flag");
        nest.erase("purse-2").await.unwrap();
        assert_eq!(ctl.ok("unflag --species purse").trim(), "lowered 1 flag");
        assert_eq!(nest.health().problems, []);
    }
}

/// In the fixture, `purse-1` has flags of each kind, among them one for `version 2 of Correct`, and
///  the key `credit` of a discarded call.
#[tokio::test]
async fn flags_of_format_1_are_read() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores/fixtures/flags-1.jsonl");
    for store in both(&folder, server.as_ref()) {
        on(&store).ok(&format!("store import {fixture}"));
        let nest = nest(&store, "first").await;
        let flag = |flag, subject| json!({ "name": "purse-1", "species": "purse", "flag": flag, "subject": subject });
        let flags = json!([
            flag("lost_changes", ""),
            flag("lossy_upgrade", "version 2 of Faulty"),
            flag("stranded", "version 2 of Savings"),
            flag("leftover_schedule", "digest"),
        ]);
        // This program has a type `Correct` without `downgrade`, and no view from which the bird is left out.
        let birds = |run: &Run| serde_json::from_str::<Value>(&run.out).unwrap()["birds"].clone();
        Ctl::of(&nest).until("flagged --json", |run| birds(run) == flags);
        let repeat = purse(&nest, 1).put("c".into(), 1).once("credit").await;
        assert_eq!(repeat, Err(CallError::Discarded));
    }
}
