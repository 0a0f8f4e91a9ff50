//! What format 3 has added opens in this build, whole: named maps, messages that never give up, and the
//! receipts of starts and deletions.
//!
//! The files in `fixtures` never change. Each holds what `fill` wrote when its format was new.

use std::collections::BTreeMap;
use std::process::Command;

use data_encoding::BASE64;
use flock_actix::state::StoredMap;
use flock_actix::store::Bytes;
use flock_actix::{BirdRef, Flock, Hatch, MethodError, Stored, species};
use harness::{PATIENCE, TempDir};
use serde::{Deserialize, Serialize};

use crate::helpers::{FLOCK, clock_at, name, open, postgres, until};

/// When the fixtures were written, in seconds since 1970. Their messages must not seem too old.
const WRITTEN_AT: u64 = 1_798_425_600;

#[derive(Hatch)]
struct Guest {
    cards: Stored<Vec<String>>,
    bills: StoredMap<Option<Option<i8>>, u32>,
    #[hatch(map = "Köfferchen 🧳")]
    bags: StoredMap<Option<Option<i8>>, String>,
    #[hatch(map = "the longest name that a map can have, which has sixty-four bytes")]
    wishes: StoredMap<String, bool>,
    /// Each instance refuses its first card. Only a message that never gives up comes again.
    #[hatch(default)]
    has_refused: bool,
    flock: Flock,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Account {
    cards: Vec<String>,
    bills: BTreeMap<Option<Option<i8>>, u32>,
    bags: BTreeMap<Option<Option<i8>>, String>,
    wishes: BTreeMap<String, bool>,
    outbox: usize,
}

#[species("guest-3")]
impl Guest {
    pub(crate) fn check_in(&mut self, card: String) -> Result<(), MethodError> {
        let Account { bills, bags, wishes, .. } = checked_in();
        bills.into_iter().for_each(|(key, bill)| _ = self.bills.insert(key, bill));
        bags.into_iter().for_each(|(key, bag)| _ = self.bags.insert(key, bag));
        wishes.into_iter().for_each(|(key, wish)| _ = self.wishes.insert(key, wish));
        Ok(self.cards.deliver(&guest(&self.flock, "late"), GuestGreetMessage { card })?)
    }

    fn greet(&mut self, card: String) -> Result<(), MethodError> {
        self.cards.write().push(card);
        self.cards.write().sort();
        if std::mem::replace(&mut self.has_refused, true) { Ok(()) } else { Err("not yet".into()) }
    }

    pub(crate) fn check_out(&mut self) {
        self.bills.clear();
        self.bags.clear();
    }

    pub(crate) fn show(&self) -> Account {
        Account {
            cards: self.cards.read().clone(),
            bills: self.bills.read().clone(),
            bags: self.bags.read().clone(),
            wishes: self.wishes.read().clone(),
            outbox: self.cards.outbox_len(),
        }
    }
}

fn checked_in() -> Account {
    // The least encoding, one in the extended format, and the greatest.
    let keys = [Some(Some(0)), Some(None), Some(Some(-1))];
    Account {
        bills: keys.into_iter().zip(120..).collect(),
        bags: keys.map(|key| (key, format!("{key:?}"))).into(),
        // 512 bytes when it is encoded.
        wishes: [("w".repeat(509), true)].into(),
        ..Account::default()
    }
}

fn guest(nest: &Flock, name: &str) -> BirdRef<Guest> {
    nest.bird(name).unwrap()
}

async fn nest(url: &str, later: u64) -> Flock {
    let nest = Flock::builder(FLOCK).store(url).clock(&clock_at(WRITTEN_AT + later));
    nest.species::<Guest>().local().await.unwrap()
}

/// Writes a live, a stopped and a deleted bird. Each has a message for a bird that doesn't exist yet.
async fn fill(url: &str) {
    let nest = nest(url, 0).await;
    for name in ["ada", "stopped", "deleted"] {
        let guest = nest.start::<Guest>(name, ()).deadline(PATIENCE).await.unwrap();
        guest.check_in(name.into()).deadline(PATIENCE).await.unwrap().unwrap();
    }
    nest.stop("stopped").deadline(PATIENCE).await.unwrap();
    nest.delete("deleted").deadline(PATIENCE).await.unwrap();
    nest.leave().await.unwrap();
}

async fn check(url: &str) {
    check_receipts(url).await;
    let nest = nest(url, 600).await;
    let show = async |name| guest(&nest, name).show().deadline(PATIENCE).await.unwrap();
    assert_eq!(show("ada").await, Account { outbox: 1, ..checked_in() });
    for name in ["late", "stopped", "deleted"] {
        nest.start::<Guest>(name, ()).deadline(PATIENCE).await.unwrap();
    }
    for (name, whole) in
        [("ada", checked_in()), ("stopped", checked_in()), ("deleted", Account::default())]
    {
        until("the outbox is empty", async || show(name).await.outbox == 0).await;
        assert_eq!(show(name).await, whole, "{name}");
    }
    assert_eq!(show("late").await.cards, ["ada", "deleted", "stopped"]);

    guest(&nest, "ada").check_out().deadline(PATIENCE).await.unwrap();
    let left = open(url).await.entries(FLOCK, &name("ada"), &[], 10).await.unwrap();
    assert_eq!(left.iter().map(|entry| entry.0.len()).collect::<Vec<_>>(), [2 + 64 + 1 + 512]);
}

/// A nest reads these receipts only in races. So this checks that the fixtures and this build spell
/// them alike. In the fixtures, their expiry was put off by a hundred years.
async fn check_receipts(url: &str) {
    let store = open(url).await;
    let mut wanted = vec![(name("deleted"), Bytes::from_static(b"m\0\0\0\0\0\0\0\0"))];
    for row in store.load(FLOCK, &["ada", "stopped", "deleted"].map(name)).await.unwrap() {
        assert_eq!(row.record[0], 3);
        let birth =
            row.record.windows(14).find_map(|window| window.strip_prefix(b"start\xcf")).unwrap();
        let key = b"s".iter().chain(birth.iter().rev()).copied().collect();
        wanted.push((row.name, key));
    }
    let found = store.receipts(FLOCK, &wanted).await.unwrap();
    assert_eq!(found, vec![Some(Bytes::from_static(&[1])); 4]);

    // The id of the deletion is random, and only an export lists receipts.
    let export = flockctl(&["export", "-", "--store", url]);
    let lines = export.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
    let receipts = lines.filter(|line| line["type"] == "receipt" && line["name"] == "deleted");
    let keys =
        receipts.map(|line| BASE64.decode(line["key"].as_str().unwrap().as_bytes()).unwrap());
    assert_eq!(
        keys.map(|key| (key[0], key.len())).collect::<Vec<_>>(),
        b"dms".map(|kind| (kind, 9))
    );
}

/// Runs `flockctl store`, and returns its output.
pub(crate) fn flockctl(arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_flockctl"));
    let output = command.env_clear().arg("store").args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

pub(crate) fn sqlite(folder: &TempDir, content: &[u8]) -> String {
    let path = folder.path().join("hotel.db");
    std::fs::write(&path, content).unwrap();
    format!("sqlite:{}", path.display())
}

#[actix::test]
async fn a_sqlite_file_of_format_2_takes_what_format_3_adds() {
    let folder = TempDir::new().unwrap();
    let url = sqlite(&folder, include_bytes!("fixtures/format-2.sqlite"));
    fill(&url).await;
    check(&url).await;
}

#[actix::test]
#[ignore = "needs PostgreSQL"]
async fn a_postgres_database_of_format_2_takes_what_format_3_adds() {
    let Some(server) = postgres("") else { return };
    server.query(include_str!("fixtures/format-2.sql")).unwrap();
    fill(&server.url()).await;
    check(&server.url()).await;
}

#[actix::test]
#[ignore = "needs PostgreSQL"]
async fn a_user_without_create_runs_on_a_database_of_format_2_once_its_owner_has_migrated_it() {
    let Some(server) = postgres("") else { return };
    server.query(include_str!("fixtures/format-2.sql")).unwrap();
    let grants = "CREATE USER ada; REVOKE CREATE ON SCHEMA public FROM PUBLIC;
                  GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO ada";
    server.query(grants).unwrap();
    let url = server.url().replace("postgres@", "ada@");
    let refused = Flock::builder(FLOCK).store(&url).species::<Guest>().local().await;
    let error = format!("{:#}", anyhow::Error::from(refused.unwrap_err()));
    assert!(error.contains("03-named-maps") && error.contains("CREATE on the schema"), "{error}");

    open(&server.url()).await;
    server.query("GRANT ALL ON flock_trash TO ada").unwrap();
    fill(&url).await;
    check(&url).await;
}

#[actix::test]
async fn a_sqlite_file_of_format_3_opens() {
    let folder = TempDir::new().unwrap();
    check(&sqlite(&folder, include_bytes!("fixtures/format-3.sqlite"))).await;
}

#[actix::test]
#[ignore = "needs PostgreSQL"]
async fn a_postgres_database_of_format_3_opens() {
    let Some(server) = postgres("") else { return };
    server.query(include_str!("fixtures/format-3.sql")).unwrap();
    check(&server.url()).await;
}

#[actix::test]
#[ignore = "needs PostgreSQL"]
async fn named_maps_with_the_longest_key_survive_an_export_and_an_import() {
    let (folder, server) = (TempDir::new().unwrap(), postgres(""));
    let path = |name| folder.path().join(name).display().to_string();
    let (source, export) = (format!("sqlite:{}", path("source.db")), path("export.jsonl"));
    fill(&source).await;
    flockctl(&["export", &export, "--store", &source]);
    for target in
        server.iter().map(|server| server.url()).chain([format!("sqlite:{}", path("target.db"))])
    {
        flockctl(&["import", &export, "--store", &target]);
        let again = flockctl(&["export", "-", "--store", &target]);
        assert_eq!(again, std::fs::read_to_string(&export).unwrap());
        check(&target).await;
    }
}
