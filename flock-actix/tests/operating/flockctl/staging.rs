//! `store pause` and `store resume`, on copies of a store.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Job};
use flock_actix::reminders::Reminder;
use flock_actix::requests::RequestError;
use flock_actix::watching::Problem;
use flock_actix::{Builder, Flock, Hatching, Stored, species};
use harness::{Postgres, TempDir};
use serde::{Deserialize, Serialize};

use crate::common::wait_until;
use crate::flockctl::diary::operated;
use crate::flockctl::program::{Ctl, Run};
use crate::flockctl::stores::{on, path, postgres, sqlite};

/// What one nest has done to the outside world.
#[derive(Clone, Default)]
struct Outside(Arc<Mutex<BTreeSet<String>>>);

impl Outside {
    fn note(&self, act: &str, id: u32) {
        self.0.lock().unwrap().insert(format!("{act} {id}"));
    }

    fn acts(&self) -> BTreeSet<String> {
        self.0.lock().unwrap().clone()
    }

    async fn until_all_work_is_done(&self) {
        let expected = [
            "charge 1",
            "charge 2",
            "remind 1",
            "remind 2",
            "message 1",
            "message 2",
            "message 3",
            "row 5",
            "hatch audit",
        ];
        let is_done = async || expected.iter().all(|act| self.acts().contains(*act));
        wait_until("all work is done", is_done).await;
    }
}

#[derive(Serialize, Deserialize)]
struct Charge(u32);

impl Job for Charge {
    type Output = ();

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        attempt.data::<Outside>()?.note("charge", self.0);
        Ok(())
    }
}

struct Till {
    id: u32,
    state: Stored<()>,
    flock: Flock,
    outside: Outside,
}

#[species("till", id = u32, jobs(Charge))]
impl Till {
    async fn hatch(id: u32, bird: &Hatching) -> anyhow::Result<Self> {
        let outside = bird.data::<Outside>()?.clone();
        outside.note("hatch", id);
        Ok(Self { id, state: bird.state()?, flock: bird.flock().clone(), outside })
    }

    fn sell(&mut self) {
        self.state.run("charge", Charge(self.id)).unwrap();
        self.state.remind("receipt", Duration::ZERO).unwrap();
        self.report();
    }

    fn close(&mut self) {
        self.report();
        self.state.delete();
    }

    fn report(&mut self) {
        let office = self.flock.by_id::<Self>(4).unwrap();
        self.state.deliver(&office, Takings { from: self.id }).unwrap();
    }

    fn remind(&mut self, _: Reminder) {
        self.outside.note("remind", self.id);
    }

    #[message(type = Takings)]
    fn takings(&mut self, from: u32) {
        self.outside.note("message", from);
    }

    #[message(inbox)]
    fn refund(&mut self) {
        self.outside.note("row", self.id);
    }

    fn id(&self) -> u32 {
        self.id
    }
}

/// A species with a schedule, which production has never had.
struct Audit(Stored<()>);

#[species("audit")]
impl Audit {
    async fn hatch(_: (), bird: &Hatching) -> anyhow::Result<Self> {
        bird.data::<Outside>()?.0.lock().unwrap().insert("hatch audit".into());
        Ok(Self(bird.state()?))
    }

    #[schedule("0 3 * * *", zone = "UTC")]
    fn nightly(&mut self) {
        self.0.write();
    }
}

/// The URLs of production and of two copies, and how to fill these.
struct Databases {
    urls: [String; 3],
    folder: TempDir,
    server: Option<Postgres>,
}

impl Databases {
    fn new(server: Option<Postgres>) -> Self {
        let folder = TempDir::new().unwrap();
        let urls = ["", "_staging", "_control"].map(|suffix| match &server {
            Some(server) => server.url() + suffix,
            None => sqlite(&folder, &format!("shop{suffix}.db")),
        });
        Self { urls, folder, server }
    }

    fn execute_in_production(&self, sql: &str) {
        match &self.server {
            Some(server) => drop(server.query(sql).unwrap()),
            None => self.production_file().execute_batch(sql).unwrap(),
        }
    }

    fn production_file(&self) -> rusqlite::Connection {
        rusqlite::Connection::open(path(&self.folder, "shop.db")).unwrap()
    }

    /// The number that a nest checks before it uses the store.
    fn format_of_production(&self) -> i32 {
        let sql = "SELECT max(version) FROM flock_format";
        match &self.server {
            Some(server) => server.query(sql).unwrap().trim().parse().unwrap(),
            None => self.production_file().query_row(sql, [], |row| row.get(0)).unwrap(),
        }
    }

    fn dump_and_restore(&self) {
        let [production, copies @ ..] = &self.urls;
        let Some(server) = &self.server else {
            for file in copies.iter().filter_map(|url| url.strip_prefix("sqlite:")) {
                self.execute_in_production(&format!("VACUUM INTO '{file}'"));
            }
            return;
        };
        let run = |program, arguments: &[&str]| {
            flock_browser::succeeds(server.postgres_command(program).unwrap().args(arguments));
        };
        run("pg_dump", &["--format=custom", "--file=dump", "--dbname", production]);
        for copy in copies {
            let (_, name) = copy.rsplit_once('/').unwrap();
            self.execute_in_production(&format!("CREATE DATABASE {name}"));
            run("pg_restore", &["--dbname", copy, "dump"]);
        }
    }
}

fn tills(store: &str, outside: &Outside) -> Builder {
    let nest = operated(Flock::builder("shop")).store(store).data(outside.clone());
    nest.species::<Till>()
}

async fn next_release(store: &str) -> (Flock, Outside) {
    let outside = Outside::default();
    (tills(store, &outside).species::<Audit>().local().await.unwrap(), outside)
}

fn is_paused(nest: &Flock) -> bool {
    nest.health().problems.contains(&Problem::WorkPaused)
}

/// Returns a running nest of production, in whose store each kind of work is due. That work is held up by a
/// pause that the store no longer has.
async fn production_with_due_work(databases: &Databases) -> Flock {
    let store = &databases.urls[0];
    let outside = Outside::default();
    let ctl = Ctl::default();
    let nest = tills(store, &outside).local().await.unwrap();
    nest.by_id::<Till>(0).unwrap().close().await.unwrap();
    ctl.fails(&format!("store pause --store {store} --yes"), 1, "this may be production");
    assert_eq!(databases.format_of_production(), 1);
    nest.leave().await.unwrap();
    let nest = tills(store, &outside).local().await.unwrap();
    assert!(!is_paused(&nest));
    nest.leave().await.unwrap();

    on(store).fails("store pause --yes", 2, "--store");
    ctl.fails(&format!("store pause --store {store}"), 8, "--yes");
    ctl.ok(&format!("store pause --store {store} --yes"));
    assert!(databases.format_of_production() > 1);
    let nest = tills(store, &outside).local().await.unwrap();
    for id in [1, 2] {
        nest.by_id::<Till>(id).unwrap().sell().await.unwrap();
    }
    nest.by_id::<Till>(3).unwrap().close().await.unwrap();
    databases
        .execute_in_production("INSERT INTO flock_inbox_shop VALUES ('till-5', 'refund', '{}')");
    ctl.ok(&format!("store resume --store {store} --yes"));
    assert_eq!(databases.format_of_production(), 1);
    nest
}

async fn a_paused_copy_does_nothing_until_it_is_resumed(databases: Databases) {
    let [_, staging, control] = &databases.urls;
    let production = production_with_due_work(&databases).await;
    databases.dump_and_restore();
    production.leave().await.unwrap();

    let ctl = Ctl::default();
    ctl.ok(&format!("store pause --store {staging} --yes"));
    let idle_after = Duration::from_millis(50);
    let outside = Outside::default();
    let nest = tills(staging, &outside).species::<Audit>().idle_after::<Till>(idle_after);
    let nest = nest.local().await.unwrap();
    assert_eq!(nest.by_id::<Till>(2).unwrap().id().await, Ok(2));
    nest.by_id::<Till>(6).unwrap().sell().await.unwrap();
    nest.by_id::<Till>(7).unwrap().close().await.unwrap();
    // An erasure would deliver the bird's outbox.
    let erased = nest.erase("till-7").deadline(Duration::from_secs(5)).await;
    assert!(matches!(erased, Err(RequestError::MessagesLeft(1))), "{erased:?}");

    // A nest that starts later, on a copy without the pause, shows that the first has had time for the work.
    let (unpaused, its_outside) = next_release(control).await;
    its_outside.until_all_work_is_done().await;
    unpaused.leave().await.unwrap();
    wait_until("the called birds sleep", async || nest.local_birds().await.is_empty()).await;
    assert_eq!(Vec::from_iter(outside.acts()), ["hatch 2", "hatch 6", "hatch 7"]);
    assert!(nest.health().ready && is_paused(&nest));
    assert!(nest.metrics().await.contains("flock_work_paused 1"));
    let status = Ctl::of(&nest).run("status");
    assert!(status.code == 7 && status.out.contains("flockctl store resume"), "{status:?}");
    nest.leave().await.unwrap();

    ctl.fails(&format!("store resume --store {staging}"), 8, "--yes");
    ctl.ok(&format!("store resume --store {staging} --yes"));
    let (resumed, outside) = next_release(staging).await;
    outside.until_all_work_is_done().await;
    assert!(!is_paused(&resumed));
    resumed.leave().await.unwrap();
}

#[tokio::test]
async fn a_paused_copy_of_sqlite_does_nothing_until_it_is_resumed() {
    a_paused_copy_does_nothing_until_it_is_resumed(Databases::new(None)).await;
}

#[tokio::test]
async fn a_paused_dump_of_postgres_does_nothing_until_it_is_resumed() {
    if let Some(server) = postgres() {
        a_paused_copy_does_nothing_until_it_is_resumed(Databases::new(Some(server))).await;
    }
}

#[tokio::test]
async fn a_paused_nest_pauses_its_store_again_after_a_dump_is_restored_over_it() {
    let Some(server) = postgres() else { return };
    let databases = Databases::new(Some(server));
    let [_, staging, _] = &databases.urls;
    let production = production_with_due_work(&databases).await;
    databases.dump_and_restore();
    production.leave().await.unwrap();
    let ctl = Ctl::default();
    ctl.ok(&format!("store pause --store {staging} --yes"));
    let server = databases.server.as_ref().unwrap();
    let run = |program, arguments: &[&str]| {
        let mut command = server.postgres_command(program).unwrap();
        Run::of(command.args(["--dbname", staging]).args(arguments))
    };

    // The nest leaves at once.
    let (first, _) = next_release(staging).await;
    // A deadlock with the nest can fail this.
    let restore = || run("pg_restore", &["--clean", "--if-exists", "--single-transaction", "dump"]);
    flock_browser::poll(restore, |run| run.code == 0);
    first.leave().await.unwrap();
    let (second, outside) = next_release(staging).await;
    assert!(is_paused(&second));

    // The nest might be killed later. It also sees the tables while they are missing or empty.
    run("pg_restore", &["--clean", "dump"]);
    let pauses = "SELECT count(*) FROM flock_receipts WHERE name = 'flock.flags' AND key = 'w'
                  AND get_byte(value, 0) = 2";
    wait_until("it is paused", async || run("psql", &["-Atc", pauses]).out == "1\n").await;

    ctl.ok(&format!("store resume --store {staging} --yes"));
    wait_until("health says so", async || says_store_is_resumed(&second)).await;
    second.leave().await.unwrap();
    assert_eq!(outside.acts(), BTreeSet::new());
    next_release(staging).await.1.until_all_work_is_done().await;
}

fn says_store_is_resumed(nest: &Flock) -> bool {
    nest.health().problems.iter().any(|problem| problem.to_string().contains("no longer paused"))
}

#[test]
fn a_store_that_does_not_exist_is_not_created() {
    let folder = TempDir::new().unwrap();
    let command = format!("store pause --yes --store {}", sqlite(&folder, "typo.db"));
    Ctl::default().fails(&command, 1, "doesn't exist");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn a_pause_of_each_format_is_read_and_resumed() {
    for format in [1, 2] {
        let folder = TempDir::new().unwrap();
        let store = sqlite(&folder, "store.db");
        let fixtures = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores/fixtures");
        on(&store).ok(&format!("store import {fixtures}/work-pause-{format}.jsonl"));
        let (nest, _) = next_release(&store).await;
        assert!(is_paused(&nest) && !says_store_is_resumed(&nest));
        Ctl::default().ok(&format!("store resume --store {store} --yes"));
        wait_until("health says so", async || says_store_is_resumed(&nest)).await;
        nest.leave().await.unwrap();
        assert!(!is_paused(&next_release(&store).await.0));
    }
}
