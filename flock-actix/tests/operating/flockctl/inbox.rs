//! `call` and `inbox`, and logs and rows of the inbox in exports.

use flock_actix::Flock;
use flock_actix::store::StoreSource;
use flock_actix::testing::MemoryStore;
use harness::TempDir;
use serde_json::{Value, json};

use crate::fixtures::file;
use crate::flockctl::diary::{note, operated};
use crate::flockctl::program::{Ctl, row};
use crate::flockctl::stores::{both, on, postgres, sqlite};
use crate::wallets::*;

async fn shop(store: impl Into<StoreSource>) -> Flock {
    with_view(operated(Flock::builder("shop")).store(store)).local().await.unwrap()
}

#[tokio::test]
async fn a_call_needs_the_token_and_prints_its_answer() {
    let nest = shop(MemoryStore::new()).await;
    let ctl = Ctl::of(&nest);
    let credit = r#"call wallet-1 book {"cents":9007199254740993} --key ticket-7"#;
    ctl.with("FLOCK_TOKEN", "not-the-token-of-this-nest").fails(credit, 5, "token");
    for _ in 0..2 {
        assert_eq!(ctl.ok(credit).trim(), r#"{"Ok":"9007199254740993"}"#);
    }
    assert_eq!(items(&nest, 1).await, [9_007_199_254_740_993]);
    assert!(ctl.ok("events").contains("call wallet-1 book"));
    assert!(ctl.ok("bird wallet-1").contains("ledger"));

    ctl.fails(r#"call wallet-2 book {"cents":-1}"#, 1, "changed nothing");
    ctl.fails(r#"call wallet-1 book {"cents":1} --key ticket-7"#, 1, "key");
    ctl.fails(r#"call wallet-1 book {"cent":1}"#, 2, "unknown field `cent`");
    ctl.fails("call wallet-1 cents", 2, r#"it has ["book"]"#);
    ctl.fails("call nobody book", 3, "no bird has this name");
}

#[derive(flock_actix::Hatch)]
struct Mirror(flock_actix::Stored<f64>);

#[flock_actix::species("mirror", id = u32)]
impl Mirror {
    #[message(inbox)]
    fn show(&mut self, cents: i64, latitude: f64) -> (i64, f64, String) {
        *self.0.write() = latitude;
        (cents, latitude, latitude.to_string())
    }
}

#[tokio::test]
async fn a_call_converts_its_arguments_and_keeps_floats_exact() {
    let nest = operated(Flock::builder("shop")).store(MemoryStore::new()).species::<Mirror>();
    let nest = nest.local().await.unwrap();
    let ctl = Ctl::of(&nest);
    let answer = ctl.ok(r#"call mirror-1 show {"cents":"500.00","latitude":51.248178375505404}"#);
    assert_eq!(answer.trim(), r#"[500,51.248178375505404,"51.248178375505404"]"#);
    ctl.fails(r#"call mirror-1 show {"cents":0.5,"latitude":0}"#, 2, "`cents`: ");
}

#[tokio::test]
async fn a_failing_row_is_counted_and_then_retried_or_dropped() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    for store in both(&folder, server.as_ref()) {
        let nest = shop(&store).await;
        let ctl = Ctl::of(&nest);
        assert_eq!(ctl.ok("inbox"), "no row waits in the inbox\n");
        let rows = r#"INSERT INTO flock_inbox_shop VALUES ('wallet-1', 'book', '{"cents": -5}'),
            ('wallet-2', 'book', '{"cents": -5}'), ('wallet-2', 'book', '{"cents": 1}')"#;
        match store.strip_prefix("sqlite:") {
            Some(path) => rusqlite::Connection::open(path).unwrap().execute_batch(rows).unwrap(),
            None => drop(server.as_ref().unwrap().query(rows).unwrap()),
        }
        ctl.until("failing", |run| run.out.matches("overdrawn").count() == 2);
        assert_eq!(row(&ctl.ok("inbox"), "book")[..3], ["book", "3", "2"]);

        book_all(&nest, 1, 7..8).await;
        ctl.ok("retry wallet-1 --kind inbox");
        ctl.ok("drop wallet-2 --kind inbox --yes");
        ctl.until("inbox", |run| run.out.contains("no row waits"));
        assert_eq!([items(&nest, 1).await, items(&nest, 2).await], [vec![7, -5], vec![1]]);
    }
}

/// Wallet 1 has the items 1000 and 1001 of its ledger, and two rows in the inbox, of which the first fails.
/// The trimmed items may still be in the store.
async fn filled_file(folder: &TempDir) -> String {
    let store = sqlite(folder, "source.db");
    let nest = shop(&store).await;
    book_all(&nest, 1, 0..1002).await;
    wallet(&nest, 1).trim(1000, false).await.unwrap().unwrap();
    note(&nest, "ada", "it's \0 ü").await;
    let rows = r#"INSERT INTO flock_inbox_shop VALUES ('wallet-1', 'book', '{"cents": -999999}'),
        ('wallet-1', 'book', '{"cents": 2}')"#;
    let db = rusqlite::Connection::open(store.strip_prefix("sqlite:").unwrap()).unwrap();
    db.execute_batch(rows).unwrap();
    Ctl::of(&nest).until("failing", |run| run.out.contains("overdrawn"));
    nest.leave().await.unwrap();
    store
}

#[tokio::test]
async fn logs_and_waiting_rows_move_with_their_store() {
    let written = on(&filled_file(&TempDir::new().unwrap()).await).ok("store export -");
    // The fixture never changes, and holds what was written when the formats were new.
    for export in [&written, include_str!("../../stores/fixtures/export-3.jsonl")] {
        let (folder, server) = (TempDir::new().unwrap(), postgres());
        for store in both(&folder, server.as_ref()) {
            on(&store).ok(&format!("store import {}", file(&folder, "export", 0o600, export)));
            assert_eq!(on(&store).ok("store export -").lines().count(), export.lines().count());
            let nest = shop(&store).await;
            let ctl = Ctl::of(&nest);
            assert!(ctl.ok("failing").contains("overdrawn"));
            assert_eq!(ledger(&nest, 1).last_page(9).await.unwrap().positions, 1000..1002);
            ctl.ok("drop wallet-1 --kind inbox --yes");
            ctl.until("inbox", |run| run.out.contains("no row waits"));
            assert_eq!(items(&nest, 1).await, [1000, 1001, 2]);
            assert_eq!(nest.view::<Entry>().count().await, Ok(3));
        }
    }
}

#[tokio::test]
async fn a_plain_export_has_the_values_as_json() {
    let folder = TempDir::new().unwrap();
    let export = on(&filled_file(&folder).await).ok("store export - --plain");
    let lines: Vec<Value> =
        export.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let all = |kind: &str, field: &str| -> Value {
        lines.iter().filter(|line| line["type"] == kind).map(|line| line[field].clone()).collect()
    };
    assert_eq!(all("bird", "state"), json!([1, 501_501]));
    assert_eq!([all("entry", "key"), all("entry", "value")], [json!([1]), json!(["it's \0 ü"])]);
    assert_eq!(all("item", "position"), json!([1000, 1001]));
    assert_eq!(all("item", "value"), json!([1000, 1001]));
    assert_eq!(all("reminder", "name"), json!(["look back"]));
    assert_eq!(all("inbox_row", "method"), json!(["book", "book"]));

    let path = file(&folder, "plain", 0o600, &export);
    on(&sqlite(&folder, "other.db")).fails(&format!("store import {path}"), 1, "without `--plain`");
    // A fixture with a job in each stage.
    let jobs = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores/fixtures/format-4.jsonl");
    let store = on(&sqlite(&folder, "jobs.db"));
    store.ok(&format!("store import {jobs}"));
    assert!(store.ok("store export - --plain").contains(r#""input":"pausing""#));
}
