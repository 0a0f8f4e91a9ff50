//! The rows of views, when a restore changes their bird.

#![allow(clippy::ptr_arg, reason = "a view takes the stored type")]

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use flock_actix::logs::StoredLog;
use flock_actix::state::StoredMap;
use flock_actix::views::{View, ViewRow, view};
use flock_actix::{Flock, Hatch, Stored, species};
use futures_util::future::join_all;
use harness::TempDir;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio_postgres::NoTls;

use crate::common::PATIENCE;
use crate::fixtures::file;
use crate::flockctl::program::Ctl;
use crate::flockctl::stores::{both, on, postgres, sqlite};
use crate::flockctl::users::first::ProfileRow;
use crate::flockctl::users::{UserCalls as _, builder, shop, user, without_species};

#[derive(Hatch)]
struct Rack {
    label: Stored<String>,
    #[hatch(map = "bins")]
    bins: StoredMap<u32, String>,
    #[hatch(map = "others")]
    others: StoredMap<u32, String>,
    #[hatch(log = "moves")]
    moves: StoredLog<String>,
}

#[species("rack", id = u32)]
impl Rack {
    fn put(&mut self, bin: u32, text: String) {
        self.label.write().clone_from(&text);
        self.bins.insert(bin, text.clone());
        self.others.insert(bin, "other".into());
        self.moves.push(text);
    }

    fn empty(&mut self, bin: u32) {
        self.bins.remove(&bin);
    }
}

macro_rules! rows {
    ($($row:ident)*) => {$(
        #[derive(Serialize, Deserialize, ViewRow)]
        struct $row {
            #[key]
            text: String,
        }
    )*};
}

rows!(Label Bin Move);

#[view("labels", of = Rack)]
fn labels(_: u32, label: &String) -> Option<Label> {
    Some(Label { text: label.clone() })
}

#[view("bins", of = Rack, map = "bins")]
fn bins(_: u32, _: &u32, text: &String) -> Option<Bin> {
    Some(Bin { text: text.clone() })
}

#[view("moves", of = Rack, log = "moves")]
fn moves(_: u32, _: u64, text: &String) -> Option<Move> {
    Some(Move { text: text.clone() })
}

async fn racks(store: &str) -> Flock {
    let nest = without_species(store).species::<Rack>();
    let nest = nest.view::<Label>().view::<Bin>().view::<Move>().local().await.unwrap();
    nest.view::<Label>().filled().await.unwrap();
    nest.view::<Bin>().filled().await.unwrap();
    nest.view::<Move>().filled().await.unwrap();
    nest
}

/// Panics if a view is incomplete.
async fn rows(nest: &Flock) -> [String; 3] {
    async fn of<V: View>(nest: &Flock, text: fn(V) -> String) -> String {
        nest.view::<V>().page(9).await.unwrap().rows.into_iter().map(text).collect()
    }
    [
        of(nest, |Label { text }| text).await,
        of(nest, |Bin { text }| text).await,
        of(nest, |Move { text }| text).await,
    ]
}

fn undo(name: &str, done: &Value) -> String {
    format!("restore {name} --yes --copy {}", done["undo"].as_str().unwrap())
}

#[tokio::test]
async fn a_restore_commits_the_rows_of_the_state_and_the_maps_and_keeps_those_of_logs() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    for store in both(&folder, server.as_ref()) {
        let nest = racks(&store).await;
        let (ctl, rack) = (Ctl::of(&nest), nest.by_id::<Rack>(1).unwrap());
        rack.put(1, "a".into()).await.unwrap();
        rack.put(2, "b".into()).await.unwrap();
        let export = file(&folder, "export", 0o600, on(&store).ok("store export -"));
        for (patch, patched) in
            [(r#""x""#, ["x", "ab", "ab"]), (r#""x" --map bins --entry 1"#, ["b", "bx", "ab"])]
        {
            let done = ctl.json(&format!("patch rack-1 {patch} --reason T --yes"));
            assert_eq!(rows(&nest).await, patched);
            assert!(!ctl.ok(&undo("rack-1", &done)).contains("Queries"));
            assert_eq!(rows(&nest).await, ["b", "ab", "ab"]);
        }

        let restore = format!("restore rack-1 --yes --force --export {export}");
        rack.empty(1).await.unwrap();
        rack.put(3, "c".into()).await.unwrap();
        ctl.ok(&restore);
        assert_eq!(rows(&nest).await, ["b", "ab", "abc"]);
        nest.delete("rack-1").await.unwrap();
        ctl.ok(&restore);
        assert_eq!(rows(&nest).await, ["b", "ab", ""]);
    }
}

#[tokio::test]
async fn a_nest_without_the_species_says_that_its_restore_fails_queries() {
    let folder = TempDir::new().unwrap();
    let store = sqlite(&folder, "store.db");
    let nest = racks(&store).await;
    nest.by_id::<Rack>(1).unwrap().put(1, "a".into()).await.unwrap();
    let done = Ctl::of(&nest).json(r#"patch rack-1 "x" --reason T --yes"#);
    nest.leave().await.unwrap();
    let front = without_species(&store).local().await.unwrap();
    let shown = Ctl::of(&front).ok(&undo("rack-1", &done));
    assert!(shown.contains("Queries of the view labels fail"), "{shown}");
    front.leave().await.unwrap();
    assert_eq!(rows(&racks(&store).await).await, ["a", "a", "a"]);
}

#[tokio::test]
async fn under_load_patches_and_their_undos_fail_no_query_and_no_call() {
    patch_and_undo_under_load(16).await;
}

#[tokio::test]
#[ignore = "long: takes a minute"]
async fn under_load_200_patches_and_their_undos_fail_no_query_and_no_call() {
    patch_and_undo_under_load(200).await;
}

/// Two nests call each bird without a pause, also while it is patched and restored.
async fn patch_and_undo_under_load(rounds: usize) {
    const USERS: u32 = 8;
    let Some(server) = postgres() else { return };
    shop(&server.url(), USERS).await.leave().await.unwrap();
    let start = async || builder(server.url()).bind("127.0.0.1:0").join().await.unwrap();
    let nests = [start().await, start().await];
    let (sql, connection) = tokio_postgres::connect(&server.url(), NoTls).await.unwrap();
    tokio::spawn(connection);

    let ctls = nests.each_ref().map(Ctl::of);
    let operator = tokio::task::spawn_blocking(move || {
        for round in 0..rounds {
            let (ctl, name) = (&ctls[round / 8 % 2], format!("user-{}", round as u32 % USERS));
            let done = ctl.json(&format!(r#"patch {name} {{"name":"Ada"}} --reason T --yes"#));
            ctl.ok(&undo(&name, &done));
        }
    });
    let is_over = AtomicBool::new(false);
    let callers = join_all((0..2 * USERS).map(async |caller| {
        let bird = user(&nests[(caller / USERS) as usize], caller % USERS);
        repeat(&is_over, async || bird.visit().deadline(PATIENCE).await).await
    }));
    let in_rust = repeat(&is_over, async || nests[0].view::<ProfileRow>().page(9).await);
    let in_sql = repeat(&is_over, async || sql.simple_query("SELECT * FROM shop_users").await);
    let operator = async {
        let ended = operator.await;
        is_over.store(true, Relaxed);
        ended.unwrap();
    };
    let (calls, in_rust, in_sql, ()) = tokio::join!(callers, in_rust, in_sql, operator);
    let calls =
        (calls.iter().map(|own| own.0).sum(), calls.into_iter().flat_map(|own| own.1).collect());
    let all = [("calls", calls), ("queries in Rust", in_rust), ("queries in SQL", in_sql)];
    for (what, (count, errors)) in &all {
        println!("{} of {count} {what} have failed: {:?}", errors.len(), errors.first());
    }
    assert!(all.iter().all(|(_, (count, errors))| *count > 0 && errors.is_empty()));
    assert_eq!(server.query("SELECT DISTINCT name FROM shop_users").unwrap(), "Adda");
}

/// Returns the number of requests, and their errors.
async fn repeat<T, E: ToString>(
    is_over: &AtomicBool,
    request: impl AsyncFn() -> Result<T, E>,
) -> (usize, Vec<String>) {
    let (mut count, mut errors) = (0, Vec::new());
    while !is_over.load(Relaxed) {
        errors.extend(request().await.err().map(|error| error.to_string()));
        count += 1;
    }
    (count, errors)
}
