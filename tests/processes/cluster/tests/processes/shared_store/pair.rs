//! Two nests that share a store.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::time::Duration;

use flock_tests::protocol::{Command, Journal, JournalCommand, Orders, Viewed};
use flock_tests::{Nests, eventually};
use harness::{Postgres, TempDir};
use serde::de::DeserializeOwned;
use tokio::runtime::Runtime;

use crate::NEST;

pub(super) const SOON: Duration = Duration::from_secs(40);
pub(super) const BOTH: [&str; 2] = ["east", "west"];

pub(super) struct Pair {
    pub(super) nests: Nests,
    pub(super) store: String,
    /// Whether the nests that [join](Self::join) keep the views of the journals up.
    pub(super) has_views: bool,
}

/// Runs a test on a new SQLite file and on a new PostgreSQL database, with the names of the two
/// nests. No nest runs at first.
pub(super) fn on_each_store(test: impl Fn(Pair, &str, &str)) {
    let folder = TempDir::in_memory().unwrap();
    let server = Postgres::is_installed().then(|| Postgres::start_for_nests().unwrap());
    let file = format!("sqlite:{}", folder.path().join("birds.db").display());
    for store in [file].into_iter().chain(server.as_ref().map(Postgres::url)) {
        println!("on {store}");
        test(Pair { nests: Nests::keyed(NEST, 0), store, has_views: false }, BOTH[0], BOTH[1]);
    }
}

pub(super) fn execute(store: &str, sql: &str) {
    match store.strip_prefix("sqlite:") {
        Some(path) => rusqlite::Connection::open(path).unwrap().execute_batch(sql).unwrap(),
        None => Runtime::new().unwrap().block_on(async {
            let (client, link) =
                tokio_postgres::connect(store, tokio_postgres::NoTls).await.unwrap();
            tokio::spawn(link);
            client.batch_execute(sql).await.unwrap();
        }),
    }
}

impl Pair {
    /// Starts one of [`BOTH`]. It has no seeds, and finds the other in the store.
    pub(super) fn join(&mut self, nest: &str) {
        let has_views = self.has_views;
        let store = Some(self.store.clone());
        self.nests.join_as(nest, |orders| Orders { store, has_views, seeds: Vec::new(), ..orders });
        self.nests.agree();
    }

    /// Starts both nests. Then the first starts birds titled "first", until each nest runs two.
    pub(super) fn with_birds(mut self, starter: &str, other: &str) -> (Self, Vec<String>) {
        self.join(starter);
        self.join(other);
        let (mut birds, mut places, mut tried) = (Vec::new(), BTreeSet::new(), 0);
        eventually(SOON, || {
            tried += 1;
            let bird = format!("book-{tried}");
            self.tell(starter, &bird, JournalCommand::Start("first".into()));
            let home = self.read(other, &bird).nest;
            if (0..2).any(|place| places.insert((home.clone(), place))) {
                birds.push(bird);
            }
            if birds.len() == 4 { Ok(()) } else { Err(format!("birds run only on {places:?}")) }
        });
        (self, birds)
    }

    /// Kills a nest, and waits until the other has noticed.
    pub(super) fn kill(&mut self, nest: &str) {
        self.nests.kill(nest);
        self.nests.agree();
    }

    #[track_caller]
    pub(super) fn ask<T: DeserializeOwned>(
        &self,
        nest: &str,
        bird: &str,
        command: JournalCommand,
    ) -> Result<T, String> {
        self.nests.nest(nest).ask(Command::Journal(bird.into(), command))
    }

    #[track_caller]
    pub(super) fn tell(&self, nest: &str, bird: &str, command: JournalCommand) {
        assert_eq!(self.ask(nest, bird, command), Ok(()), "{nest} to {bird}");
    }

    #[track_caller]
    pub(super) fn read(&self, nest: &str, bird: &str) -> Journal {
        self.ask(nest, bird, JournalCommand::Read).unwrap()
    }

    /// Writes a line, which is also the call's key. Returns its number.
    #[track_caller]
    pub(super) fn write(&self, nest: &str, bird: &str, line: &str) -> u64 {
        self.ask(nest, bird, JournalCommand::Write { key: line.into(), line: line.into() }).unwrap()
    }

    #[track_caller]
    pub(super) fn post(&self, nest: &str, from: &str, to: &str, line: &str) {
        self.tell(nest, from, JournalCommand::Post { to: to.into(), line: line.into() });
    }

    #[track_caller]
    pub(super) fn query(&self, nest: &str) -> [Viewed; 2] {
        self.nests.nest(nest).ask::<Result<_, String>>(Command::JournalViews).unwrap()
    }

    /// Repeats a command until its result is `wanted`.
    #[track_caller]
    pub(super) fn until<T: DeserializeOwned + Debug>(
        &self,
        nest: &str,
        bird: &str,
        command: JournalCommand,
        wanted: impl Fn(&T) -> bool,
    ) {
        eventually(SOON, || match self.ask(nest, bird, command.clone()) {
            Ok(seen) if wanted(&seen) => Ok(()),
            seen => Err(format!("{nest} sees {bird} as {seen:?}")),
        });
    }
}
