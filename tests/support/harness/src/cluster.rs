//! Runs three servers on this machine, and injects faults for the demonstrations.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Context as _, Result, ensure};

use crate::retry;
use crate::server::Server;

/// The names of the nests. They are fixed, so that each bird lands on the same nest in every run.
pub const NESTS: [&str; 3] = ["nest-1", "nest-2", "nest-3"];

/// A flock of child processes, each running this program. Dropping the cluster kills them.
#[derive(Debug)]
pub struct Cluster {
    variables: Vec<(String, String)>,
    servers: Mutex<BTreeMap<&'static str, Server>>,
}

impl Cluster {
    /// Starts all [`NESTS`] with these environment variables.
    pub fn start(variables: &[(&str, &str)]) -> Result<Self> {
        let variables = variables.iter().map(|&(key, value)| (key.into(), value.into())).collect();
        let cluster = Self { variables, servers: Mutex::default() };
        NESTS.into_iter().try_for_each(|nest| cluster.start_nest(nest))?;
        Ok(cluster)
    }

    /// Starts a nest, and waits until it owns part of the hash ring.
    pub fn start_nest(&self, nest: &'static str) -> Result<()> {
        let seeds: Vec<_> = self.servers().values().map(|server| server.seed.clone()).collect();
        let server = Server::start(nest, &seeds, &self.variables)?;
        self.servers().insert(nest, server);
        self.wait_for_flock(&self.running())
    }

    /// Kills a nest with SIGKILL, and waits until the other nests have noticed.
    pub fn kill(&self, nest: &str) -> Result<()> {
        drop(self.servers().remove(nest).context("the nest isn't running")?);
        self.wait_for_flock(&self.running())
    }

    /// Kills all nests with SIGKILL, one right after the other, and starts them again.
    pub fn restart_all(&self) -> Result<()> {
        self.servers().clear();
        NESTS.into_iter().try_for_each(|nest| self.start_nest(nest))
    }

    /// How many instances of durable birds the running nests have ended because of a rival.
    pub fn superseded(&self) -> Result<u64> {
        self.running()
            .into_iter()
            .map(|nest| Ok(self.ask(nest, "superseded")?.parse::<u64>()?))
            .sum()
    }

    /// Partitions this nest from the others. Clients can still reach all nests.
    pub fn cut(&self, nest: &str) -> Result<()> {
        for other in self.others(nest) {
            self.ask(nest, &format!("cut {other}"))?;
            self.ask(other, &format!("cut {nest}"))?;
        }
        Ok(())
    }

    /// Waits until each side of the partition has declared the other side dead.
    pub fn wait_for_split(&self, nest: &str) -> Result<()> {
        self.wait_for_flock(&[nest])?;
        self.wait_for_flock(&self.others(nest))
    }

    /// Heals the partition, and waits until the nests form one flock again.
    pub fn heal(&self) -> Result<()> {
        for nest in self.running() {
            self.ask(nest, "heal")?;
        }
        self.wait_for_flock(&self.running())
    }

    /// The nest that runs this bird.
    pub fn owner(&self, bird: &str) -> Result<&'static str> {
        let any = *self.running().first().context("no nest is running")?;
        retry(|| {
            let owner = self.ask(any, &format!("owner {bird}"))?;
            NESTS.into_iter().find(|nest| *nest == owner).context("the bird doesn't exist")
        })
    }

    /// All running nests except this one.
    pub fn others(&self, nest: &str) -> Vec<&'static str> {
        self.running().into_iter().filter(|other| *other != nest).collect()
    }

    /// The URL of a path on this nest's HTTP server. Fails if the nest isn't running.
    pub fn url(&self, nest: &str, path: &str) -> Result<String> {
        let servers = self.servers();
        Ok(format!("{}{path}", servers.get(nest).context("the nest isn't running")?.url))
    }

    /// Starts a single-connection TCP echo server in this nest's process. Returns its address.
    pub fn start_echo(&self, nest: &str) -> Result<String> {
        self.ask(nest, "echo")
    }

    /// Like [`Self::start_echo`], but the server uses tokio instead of a blocking socket.
    pub fn start_tokio_echo(&self, nest: &str) -> Result<String> {
        self.ask(nest, "echo tokio")
    }

    fn wait_for_flock(&self, members: &[&str]) -> Result<()> {
        retry(|| {
            for nest in members {
                let seen = self.ask(nest, "members")?;
                ensure!(seen == members.join(" "), "{nest} sees {seen} instead of {members:?}");
            }
            Ok(())
        })
    }

    fn ask(&self, nest: &str, command: &str) -> Result<String> {
        self.servers().get_mut(nest).context("the nest isn't running")?.ask(command)
    }

    fn running(&self) -> Vec<&'static str> {
        self.servers().keys().copied().collect()
    }

    fn servers(&self) -> MutexGuard<'_, BTreeMap<&'static str, Server>> {
        self.servers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
