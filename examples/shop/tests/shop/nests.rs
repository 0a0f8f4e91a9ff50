//! Processes of the shop that share a store and a provider.

use std::net::TcpListener;
use std::process::Command;
use std::sync::Mutex;

use actix_web::web::Data;
use flock_browser::Server;
use harness::TempDir;
use shop::sandbox::Sandbox;

pub const ADMIN_KEY: &str = "admin";
pub const PROVIDER_KEY: &str = "provider";

pub fn sandbox() -> Data<Sandbox> {
    Sandbox::start(TcpListener::bind("127.0.0.1:0").unwrap(), PROVIDER_KEY).unwrap()
}

pub struct Nests {
    /// Without it, the nest runs a sandbox of its own.
    pub sandbox: Option<Data<Sandbox>>,
    servers: Mutex<Vec<Server>>,
    store: Option<String>,
    folder: TempDir,
}

impl Nests {
    /// One nest with the default store, as the README's first command starts it.
    pub fn alone() -> Self {
        Self::of(1, None, None)
    }

    pub fn of(count: usize, store: Option<String>, sandbox: Option<Data<Sandbox>>) -> Self {
        let folder = TempDir::in_memory().unwrap();
        let nests = Self { sandbox, servers: Mutex::default(), store, folder };
        (0..count).for_each(|_| nests.start());
        nests
    }

    pub fn start(&self) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_shop"));
        command.env_clear().current_dir(self.folder.path()).env("ADMIN_KEY", ADMIN_KEY);
        command.env("WEB", "127.0.0.1:0").env("SANDBOX", "127.0.0.1:0");
        command.envs(self.store.iter().map(|url| ("FLOCK_STORE", url)));
        if let Some(sandbox) = &self.sandbox {
            command.env("PROVIDER_URL", &sandbox.url).env("PROVIDER_KEY", PROVIDER_KEY);
        }
        let server = Server::start(command, "shop:     http://127.0.0.1:");
        self.change(|servers| servers.push(server));
    }

    /// Ends the oldest nests with SIGKILL.
    pub fn kill(&self, count: usize) {
        self.change(|servers| drop(servers.drain(..count)));
    }

    /// The URL of a running nest.
    pub fn url(&self) -> Option<String> {
        let servers = self.servers.lock().unwrap();
        Some(servers.get(rand::random_range(0..servers.len().max(1)))?.url.clone())
    }

    fn change(&self, change: impl FnOnce(&mut Vec<Server>)) {
        let mut servers = self.servers.lock().unwrap();
        change(&mut servers);
        if let Some(sandbox) = &self.sandbox {
            let urls = servers.iter().map(|server| format!("{}/api/webhook", server.url));
            sandbox.send_webhooks_to(urls.collect());
        }
    }
}
