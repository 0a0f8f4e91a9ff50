//! A run under load, while nests and flockctl are killed.

use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use flock_actix::Flock;
use harness::{Postgres, TempDir};

use crate::common::PATIENCE;
use crate::flockctl::nest_process::{Nest, USERS};
use crate::flockctl::program::Run;
use crate::flockctl::stores::{both, path, postgres, sqlite};
use crate::flockctl::users::{Database, UserCalls as _, sign_up, user};

#[tokio::test(flavor = "multi_thread")]
async fn a_small_run_survives_kills() {
    let folder = TempDir::in_memory().unwrap();
    survive(&sqlite(&folder, "store.db"), None, 200, 50).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: takes minutes"]
async fn a_run_over_5000_birds_under_load_survives_kills_with_each_change_made_once() {
    let folder = TempDir::in_memory().unwrap();
    let server = postgres();
    for store in both(&folder, server.as_ref()) {
        survive(&store, server.as_ref(), 5000, 500).await;
    }
}

async fn survive(store: &str, server: Option<&Postgres>, users: u32, rate: u32) {
    let nests = [(); 3].map(|()| Nest::start(store, USERS));
    let client = Flock::builder("shop").store(store).join().await.unwrap();
    sign_up(&client, 0..users).await;
    let database = Database { store, server };
    let is_over = AtomicBool::new(false);
    let visits = std::thread::scope(|scope| {
        let runtime = tokio::runtime::Handle::current();
        let load = scope.spawn({
            let client = &client;
            let is_over = &is_over;
            move || runtime.block_on(visit(client, users, is_over))
        });
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            raise_with_kills(nests, &database, users, rate)
        }));
        is_over.store(true, Relaxed);
        let visits = load.join().unwrap();
        drop(outcome.unwrap());
        visits
    });
    let number = |sql| database.number(sql).unwrap();
    assert_eq!(number("SELECT count(*) FROM shop_users WHERE cents = 105"), i64::from(users));
    assert_eq!(number("SELECT count(*) FROM shop_users"), i64::from(users));
    assert_eq!(number("SELECT sum(visits) FROM shop_users"), visits);
}

/// Returns the nest that is left.
fn raise_with_kills(nests: [Nest; 3], database: &Database<'_>, users: u32, rate: u32) -> Nest {
    let [first, second, last] = nests;
    let folder = TempDir::new().unwrap();
    let options = format!("--rate {rate} --progress {}", path(&folder, "progress"));
    let spawn = |nest: &Nest, command: &str| {
        let mut command = nest.ctl.command(&format!("each {command} {options}"));
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    };
    let await_fifths = |fifths: u32, run: &mut Child| {
        let raised =
            || Ok(database.number("SELECT count(*) FROM shop_users WHERE cents > 100")? as usize);
        harness::reach((users * fifths / 5) as usize, raised).unwrap();
        assert!(run.try_wait().unwrap().is_none(), "the run has ended too early");
    };

    let mut run = spawn(&first, r#"call raise {"cents":5} --species user --yes"#);
    await_fifths(1, &mut run);
    drop(second);
    await_fifths(2, &mut run);
    run.kill().unwrap();
    run.wait().unwrap();

    let mut run = spawn(&first, "resume");
    await_fifths(3, &mut run);
    drop(first);
    let run = Run::from(run.wait_with_output().unwrap());
    assert!(run.code == 4 && run.err.contains("each resume"), "{run:?}");

    let run = Run::from(spawn(&last, "resume").wait_with_output().unwrap());
    assert_eq!((run.code, &run.out), (0, &format!("done: {users} of {users} birds\n")), "{run:?}");
    last
}

/// Changes the same birds from several callers, and returns how often.
async fn visit(client: &Flock, users: u32, is_over: &AtomicBool) -> i64 {
    let caller = async |caller: u32| {
        let mut visits = 0;
        let mut pace = tokio::time::interval(Duration::from_millis(100));
        pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while !is_over.load(Relaxed) {
            pace.tick().await;
            let bird = user(client, (caller * 1009 + visits * 37) % users);
            bird.visit().once(format!("{caller}-{visits}")).deadline(PATIENCE).await.unwrap();
            visits += 1;
        }
        i64::from(visits)
    };
    futures_util::future::join_all((0..8).map(caller)).await.into_iter().sum()
}
