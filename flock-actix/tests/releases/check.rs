//! A build checks a store before it is deployed.

use std::process::ExitCode;
use std::sync::mpsc;
use std::time::Duration;

use flock_actix::birds::BirdName;
use flock_actix::check::{Report, Verdict};
use flock_actix::state::{OldState, StoredMap, Versioned, versioned};
use flock_actix::store::Row;
use flock_actix::{Bird, Flock, Hatch, Hatching, Stored, species};
use harness::PATIENCE;
use serde::{Deserialize, Serialize};

use crate::fields::{Forgetful, Thorough, assert_says};
use crate::site::Site;
use crate::wallets::*;

pub(crate) async fn check<B: Bird>(site: &Site) -> Report {
    site.builder().species::<B>().check().await.unwrap()
}

#[track_caller]
pub(crate) fn assert_finds(report: &Report, code: u8, findings: &[&str]) {
    let found = report.species.iter().flat_map(|species| &species.findings);
    let found = found.map(|finding| {
        format!("{} {} {}: {}", finding.count, finding.verdict, finding.bird, finding.what)
    });
    assert_eq!(found.collect::<Vec<_>>(), findings, "{report}");
    assert_eq!(report.exit_code(), ExitCode::from(code), "{report}");
}

/// The rows of the first wallets. Also asserts that no nest has a row.
async fn rows(site: &Site) -> Vec<Row> {
    let store = site.source().into_store().unwrap();
    store.open().await.unwrap();
    assert_eq!(store.nests("shop").await.unwrap(), []);
    let names = ["wallet-1", "wallet-2"].map(|name| BirdName::new(name).unwrap());
    let mut rows = store.load("shop", &names).await.unwrap();
    rows.sort_by(|a, b| a.name.cmp(&b.name));
    rows
}

on!(sqlite, postgres: each_build_gets_its_verdict_and_nothing_is_written);
async fn each_build_gets_its_verdict_and_nothing_is_written(site: &Site) {
    let nest = site.nest::<wider::Wallet>().await;
    call!(nest, wider[1].add(wider::sum(5000))).unwrap();
    call!(nest, wider[2].fill("rent".into(), 5000)).unwrap();
    nest.leave().await.unwrap();
    let before = rows(site).await;

    assert_finds(&check::<wider::Wallet>(site).await, 0, &[]);
    let report = check::<first::Wallet>(site).await;
    let kept = [
        "2 unknown but kept wallet-1: the field `bonus` of the state",
        "1 unknown but kept wallet-2: the field `bonus` of an entry of the map \"pots\"",
    ];
    assert_finds(&report, 0, &kept);
    assert_says(report, &["wallet: 2 birds, 2 unknown but kept\n", "DROPPED_FIELDS", "PASSED"]);
    let report = check::<narrowed::Wallet>(site).await;
    assert_eq!(report.birds_with(Verdict::DroppedAsDeclared), 2);
    assert_eq!(report.exit_code(), ExitCode::SUCCESS);

    let report = check::<renamed::Wallet>(site).await;
    let unreadable =
        ["2 unreadable wallet-1: the state", "1 unreadable wallet-2: an entry of the map \"pots\""];
    assert_finds(&report, 2, &unreadable);
    assert_says(report, &["the entry \"rent\"", "lacks `balance`"]);
    let allowing = site.builder().species::<renamed::Wallet>().allow_renames("wallet");
    assert_eq!(allowing.check().await.unwrap().birds_with(Verdict::Unreadable), 0);

    let upgraded = [
        "1 unchecked wallet-2: an entry of the map \"pots\"",
        "2 upgraded wallet-1: the state, from version 1 to 2",
        "2 stranded by a rollback wallet-1: the state, which has no `downgrade`",
    ];
    let report = check::<Thorough>(site).await;
    assert_finds(&report, 3, &upgraded);
    assert_says(report, &[r#"{"bonus":0,"cents":5000} becomes 5000"#]);
    assert_eq!(check::<Forgetful>(site).await.birds_with(Verdict::Dropped), 2);
    assert_eq!(rows(site).await, before);
}

on!(sqlite, postgres: waiting_work_is_read_also_that_of_a_deleted_bird);
async fn waiting_work_is_read_also_that_of_a_deleted_bird(site: &Site) {
    // The next build can't hatch wallet 9, so the messages to it wait.
    let nest = site.nest::<retyped::Wallet>().await;
    call!(nest, retyped[9].add_one()).unwrap();
    nest.leave().await.unwrap();
    let nest = site.nest::<first::Wallet>().await;
    for id in [1, 2] {
        call!(nest, first[id].plan(7, Duration::from_secs(3600), 9)).unwrap();
    }
    nest.delete("wallet-2").await.unwrap();
    nest.leave().await.unwrap();

    assert_finds(&check::<first::Wallet>(site).await, 2, &["1 unreadable wallet-9: the state"]);
    let unreadable = [
        "2 unreadable wallet-1: a message Add to wallet",
        "1 unreadable wallet-1: a reminder with Due<Sum>",
        "1 unreadable wallet-1: a job Sum",
        "2 unreadable wallet-1: the state",
    ];
    assert_finds(&check::<renamed::Wallet>(site).await, 2, &unreadable);
    let report = check::<Thorough>(site).await;
    assert_says(report, &["no handler with the wire name \"Add\"", "has no method for"]);
}

struct ByHand;

#[species("wallet", id = u32)]
impl ByHand {
    async fn hatch(_: u32, _: &Hatching) -> anyhow::Result<Self> {
        unreachable!("a check hatches no bird")
    }
}

#[derive(Hatch)]
struct Purse(Stored<first::Sum>);

#[species("purse", id = u32, prefix = "wallet-", formerly = "wallet")]
impl Purse {
    fn shown(&self) -> String {
        format!("{:?}", self.0.read())
    }
}

#[derive(Hatch)]
struct Stranger;

#[species("stranger", id = u32)]
impl Stranger {}

#[derive(Hatch)]
struct Prefixed;

#[species("wallet", id = u32, prefix = "w-")]
impl Prefixed {}

#[simulated::test]
async fn what_a_build_does_not_know_never_passes() {
    let site = Site::memory().unwrap();
    assert_finds(&check::<first::Wallet>(&site).await, 3, &[]);
    let nest = site.nest::<first::Wallet>().await;
    call!(nest, first[1].add_one()).unwrap();
    nest.leave().await.unwrap();

    assert_finds(&check::<ByHand>(&site).await, 3, &["1 unchecked wallet-1: the state"]);
    let by_hand = || site.builder().species::<ByHand>().check();
    assert_finds(&by_hand().state::<ByHand, first::Sum>().await.unwrap(), 0, &[]);
    let huge = by_hand().state_with::<ByHand, _>(2, |_| Ok("x".repeat(2 << 20))).await.unwrap();
    assert_says(huge, &["1 unreadable", "raise `snapshot_bytes`"]);
    let error = by_hand().state::<Stranger, u8>().await.unwrap_err();
    assert_says(error, &["lacks the species stranger"]);

    let report = check::<Stranger>(&site).await;
    assert_finds(&report, 2, &["1 unreadable wallet-1: the species"]);
    assert_says(report, &["formerly = \"wallet\""]);
    let report = site.builder().species::<Stranger>().check().skip("wallet").await.unwrap();
    assert_eq!(report.birds_with(Verdict::Unreadable), 0);
    assert_says(check::<Purse>(&site).await, &["purse: 1 bird\n", "PASSED"]);
    assert_says(check::<Prefixed>(&site).await, &["unreadable: the name", "`prefix`"]);
}

#[derive(Hatch)]
struct Ledger(Stored<String>, StoredMap<u32, u32>);

#[species("ledger", id = u32)]
impl Ledger {
    fn fill(&mut self, entries: u32) {
        *self.0.write() = "x".repeat(entries as usize * 20);
        for n in 0..entries {
            self.1.insert(n, n);
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Line(String);

#[versioned]
impl Versioned for Line {
    const VERSION: u32 = 2;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        let number: u32 = old.decode()?;
        assert_ne!(number, 2499, "a faulty upgrade");
        Ok(Self(number.to_string()))
    }
}

struct NextLedger;

#[species("ledger", id = u32)]
impl NextLedger {
    async fn hatch(_: u32, _: &Hatching) -> anyhow::Result<Self> {
        unreachable!("a check hatches no bird")
    }
}

on!(sqlite, postgres: a_running_flock_is_read_in_pages_to_its_last_entry);
async fn a_running_flock_is_read_in_pages_to_its_last_entry(site: &Site) {
    let nest = site.nest::<Ledger>().await;
    let fill = |id| nest.by_id::<Ledger>(id).unwrap().fill(if id == 99 { 2500 } else { 1 });
    let calls = (0..300).map(|id| actix::spawn(fill(id).deadline(PATIENCE)));
    for call in calls.collect::<Vec<_>>() {
        call.await.unwrap().unwrap();
    }

    let (told, progress) = mpsc::channel();
    let check = site.builder().species::<NextLedger>().check().state::<NextLedger, String>();
    let check = check.map::<NextLedger, u32, Line>(None);
    let report = check
        .on_progress(move |progress| told.send((progress.birds, progress.entries)).unwrap())
        .await;
    let (report, map) = (report.unwrap(), "an entry of the map without a name");
    let upgraded = format!("2798 upgraded ledger-0: {map}, from version 1 to 2");
    let stranded = format!("2798 stranded by a rollback ledger-0: {map}, which has no `downgrade`");
    assert_finds(&report, 2, &[&format!("1 unreadable ledger-99: {map}"), &upgraded, &stranded]);
    assert_says(report, &["300 birds, 1 unreadable, 300 upgraded", "entry 2499", "faulty upgrade"]);
    let progress: Vec<_> = progress.try_iter().collect();
    assert_eq!(progress, [(128, 128), (256, 256), (300, 1299), (300, 2299), (300, 2799)]);
    nest.leave().await.unwrap();
}

on!(sqlite, postgres: a_check_creates_no_store);
async fn a_check_creates_no_store(site: &Site) {
    let error = site.builder().species::<first::Wallet>().check().await.unwrap_err();
    assert_says(error, &["holds no store"]);
    match site {
        Site::Sqlite(folder, _) => assert_eq!(folder.path().read_dir().unwrap().count(), 0),
        Site::Postgres(server) => assert!(server.query("TABLE flock_birds").is_err()),
        Site::Memory(_) => unreachable!(),
    }
}

on!(sqlite, postgres: a_backup_and_a_user_who_may_only_read_are_enough);
async fn a_backup_and_a_user_who_may_only_read_are_enough(site: &Site) {
    let nest = site.nest::<first::Wallet>().await;
    call!(nest, first[1].fill("rent".into(), 5000)).unwrap();
    nest.leave().await.unwrap();
    let url = match site {
        Site::Postgres(server) => {
            server.query("CREATE ROLE auditor LOGIN IN ROLE pg_read_all_data").unwrap();
            server.url().replace("postgres@", "auditor@")
        }
        Site::Sqlite(folder, _) => {
            let [store, backup] = ["shop.db", "backup.db"].map(|file| folder.path().join(file));
            let store = rusqlite::Connection::open(store).unwrap();
            store.execute("VACUUM INTO ?1", [backup.to_str()]).unwrap();
            format!("sqlite:{}", backup.display())
        }
        Site::Memory(_) => unreachable!(),
    };
    let report = Flock::builder("shop").store(url).species::<first::Wallet>().check().await;
    assert_says(report.unwrap(), &["wallet: 1 bird\n", "PASSED"]);
}
