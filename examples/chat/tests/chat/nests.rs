//! Servers of the chat that share one SQLite file.

use std::collections::BTreeMap;
use std::process::Command;

use flock_browser::Server;
use harness::TempDir;

pub(crate) struct Nests {
    servers: BTreeMap<&'static str, Server>,
    folder: TempDir,
}

impl Nests {
    pub(crate) fn of(names: &[&'static str]) -> Self {
        let mut nests = Self { servers: BTreeMap::new(), folder: TempDir::in_memory().unwrap() };
        names.iter().for_each(|name| nests.start(name));
        nests
    }

    /// Starts the nest `nest-1` on a copy of this SQLite file.
    pub(crate) fn on_store(store: &[u8]) -> Self {
        let mut nests = Self::of(&[]);
        std::fs::write(nests.folder.path().join("chat.db"), store).unwrap();
        nests.start("nest-1");
        nests
    }

    pub(crate) fn start(&mut self, name: &'static str) {
        self.start_with(name, &[]);
    }

    /// Starts a nest with these further environment variables.
    pub(crate) fn start_with(&mut self, name: &'static str, variables: &[(&str, &str)]) {
        let store = format!("sqlite:{}", self.folder.path().join("chat.db").display());
        let mut command = Command::new(env!("CARGO_BIN_EXE_chat"));
        command
            .args([name, "127.0.0.1:0"])
            .env("FLOCK_STORE", store)
            .envs(variables.iter().copied());
        self.servers.insert(name, Server::start(command, "serves http://127.0.0.1:"));
    }

    /// Ends a nest with SIGKILL.
    pub(crate) fn kill(&mut self, name: &str) {
        self.servers.remove(name).expect("the nest runs");
    }

    pub(crate) fn url(&self, name: &str) -> &str {
        &self.servers[name].url
    }
}
