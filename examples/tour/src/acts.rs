//! The five steps of the tour, and the state that they share.

pub mod join;
pub mod kill;
pub mod partition;
pub mod restart;
pub mod start;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use futures_util::future::try_join_all;

use crate::calls::{Action, Outcome};
use crate::child::Nest;
use crate::progress::Progress;
use crate::protocol::Command;
use crate::serve::{Orders, STORE};
use crate::ticker;

/// How long to wait for the flock to settle; it normally needs far less. The flock has settled when
/// each bird runs on exactly one nest and every nest knows each bird's location.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// The names of the nests.
const NESTS: [&str; 3] = ["nest-1", "nest-2", "nest-3"];

/// The state that all steps of the tour share.
#[derive(Debug)]
pub struct Stage {
    /// The running nests, sorted by name.
    pub nests: Vec<Nest>,
    /// The names of all birds.
    pub names: Vec<String>,
    /// Each bird's last acknowledged position in its price stream.
    pub positions: BTreeMap<String, u64>,
    /// For each bird, the nest that ran it at the end of the previous step.
    pub homes: BTreeMap<String, String>,
    /// Problems that the printed figures don't show. If there are any, the exit status is 1.
    pub complaints: Vec<String>,
    /// Prints progress and results.
    pub show: Progress,
    /// Whether a person is watching. If so, the tour pauses between steps.
    pub is_watched: bool,
    /// The port of the live page that the tour has announced; 0 before that.
    page_port: u16,
    // Declared last, so that the folder is removed only after the nests have been killed.
    folder: Folder,
}

impl Stage {
    /// Creates a temporary folder for the store. No nest is started yet.
    pub fn new(birds: usize, show: Progress, is_watched: bool) -> anyhow::Result<Self> {
        Ok(Self {
            nests: Vec::new(),
            names: ticker::names(birds),
            positions: BTreeMap::new(),
            homes: BTreeMap::new(),
            complaints: Vec::new(),
            show,
            is_watched,
            page_port: 0,
            folder: Folder::new()?,
        })
    }

    /// Starts a nest with this name, using the running nests as seeds.
    pub async fn start_nest(&mut self, name: &str) -> anyhow::Result<()> {
        let seeds = self.nests.iter().map(|nest| nest.address.clone()).collect();
        // After a restart of all, the first nest serves the page that the user has open.
        let page_port = if self.nests.is_empty() { self.page_port } else { 0 };
        let orders = Orders { name: name.into(), folder: self.folder.0.clone(), seeds, page_port };
        let nest = Nest::start(&orders).await?;
        if self.nests.is_empty() && nest.page_port != page_port {
            self.show.note(&format!("Watch the flock at {}", nest.page()));
            if std::mem::replace(&mut self.page_port, nest.page_port) == 0 {
                self.show.note(match crate::token() {
                    Some(_) => "Log in with any user name, and FLOCK_TOKEN as the password.",
                    None => {
                        "The page is read-only. To try its actions, set FLOCK_TOKEN: see --help."
                    }
                });
                let what = "each nest is a process; each ticker is a durable bird (a named actor)";
                self.show.act("1 start", what);
            }
        }
        self.show.detail(&format!("{name}: process {} listens on {}", nest.pid, nest.address));
        self.nests.push(nest);
        self.nests.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(())
    }

    /// Shows a countdown to the next step. Does nothing unless a person is watching.
    pub async fn pause(&self, seconds: u32, next: &str) {
        for left in (1..=seconds).rev().filter(|_| self.is_watched) {
            self.show.now(&format!("in {left} s: {next}"));
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Tells these nests to keep calling birds. Does nothing unless a person is watching.
    pub async fn add_traffic(&self, nests: &[&str]) -> anyhow::Result<()> {
        for nest in self.side(nests).into_iter().filter(|_| self.is_watched) {
            nest.done(Command::KeepCalling(self.names.clone())).await?;
        }
        Ok(())
    }

    /// Removes a nest from the list of running nests, without ending its process.
    pub fn take_nest(&mut self, name: &str) -> anyhow::Result<Nest> {
        let at = self.nests.iter().position(|nest| nest.name == name);
        Ok(self.nests.remove(at.with_context(|| format!("{name} doesn't run"))?))
    }

    /// Calls every bird once, and records the stream position that it returns. The calls are spread
    /// evenly over the nests named in `side`.
    pub async fn call(&mut self, side: &[&str], action: Action) -> anyhow::Result<Answers> {
        let answers = each(&self.side(side), &self.names, action).await?;
        self.acknowledge(&answers);
        Ok(answers)
    }

    /// Records the positions that birds acknowledged. A position that isn't new is a problem.
    pub fn acknowledge(&mut self, answers: &Answers) {
        let repeated = answers.repeated(&self.positions);
        let complaint = |name| format!("{} birds went back or stood still: {name}", repeated.len());
        self.complain(repeated.first().map(complaint));
        for (name, at) in &answers.positions {
            let last = self.positions.entry(name.clone()).or_default();
            *last = (*last).max(*at);
        }
    }

    /// The running nests with these names.
    pub fn side(&self, names: &[&str]) -> Vec<&Nest> {
        self.nests.iter().filter(|nest| names.contains(&nest.name.as_str())).collect()
    }

    /// All running nests.
    pub fn all(&self) -> Vec<&Nest> {
        self.nests.iter().collect()
    }

    /// Adds `complaint`, if there is one, to the list of problems.
    pub fn complain(&mut self, complaint: Option<String>) {
        self.complaints.extend(complaint);
    }

    /// The path of the SQLite file in which Flock keeps the birds.
    pub fn store(&self) -> PathBuf {
        self.folder.0.join(STORE)
    }

    /// Kills all nests at once.
    pub async fn close(&mut self) -> anyhow::Result<()> {
        try_join_all(self.nests.drain(..).map(Nest::kill)).await.map(drop)
    }
}

/// The results of one request to each bird.
#[derive(Clone, Debug, Default)]
pub struct Answers {
    /// The positions of the birds that answered.
    pub positions: BTreeMap<String, u64>,
    /// The error for each bird whose request failed.
    pub failures: BTreeMap<String, String>,
}

impl Answers {
    /// The birds that answered with a position that they had already reached in `before`.
    pub fn repeated(&self, before: &BTreeMap<String, u64>) -> Vec<&str> {
        let is_old = |name: &String, at: &u64| before.get(name).is_some_and(|last| at <= last);
        let old = self.positions.iter().filter(|(name, at)| is_old(name, at));
        old.map(|(name, _)| name.as_str()).collect()
    }

    /// Describes the first failure; `None` if every bird answered.
    pub fn complaint(&self, when: &str) -> Option<String> {
        let (name, why) = self.failures.first_key_value()?;
        Some(format!("{when}: {} birds failed; {name}: {why}", self.failures.len()))
    }
}

/// Sends every bird one request, either to start it or to call it (`action` says which). The
/// requests are spread evenly over the given nests.
pub async fn each(nests: &[&Nest], names: &[String], action: Action) -> anyhow::Result<Answers> {
    let part = |nth: usize| names.iter().skip(nth).step_by(nests.len()).cloned().collect();
    let parts = nests.iter().enumerate().map(|(nth, nest)| nest.each(part(nth), action));
    let mut answers = Answers::default();
    for Outcome { name, position } in try_join_all(parts).await?.into_iter().flatten() {
        match position {
            Ok(position) => drop(answers.positions.insert(name, position)),
            Err(why) => drop(answers.failures.insert(name, why)),
        }
    }
    Ok(answers)
}

/// A new private folder below the system's temporary folder, removed on drop.
#[derive(Debug)]
struct Folder(PathBuf);

impl Folder {
    fn new() -> anyhow::Result<Self> {
        let stamp = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?;
        let name = format!("flock-tour-{}-{}", std::process::id(), stamp.as_nanos());
        let path = std::env::temp_dir().join(name);
        let made = create_private(&path);
        made.with_context(|| format!("cannot make the folder {}", path.display()))?;
        Ok(Self(path))
    }
}

/// Creates a folder that only the current user can access. Fails if the folder exists, because
/// another user could have put files into it.
fn create_private(path: &Path) -> std::io::Result<()> {
    use std::os::unix::fs::DirBuilderExt as _;
    std::fs::DirBuilder::new().mode(0o700).create(path)
}

impl Drop for Folder {
    fn drop(&mut self) {
        // Ignore errors: a nest may have removed the folder already. Nests do that when their
        // standard input closes.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Milliseconds since `then`.
fn millis(then: std::time::Instant) -> u64 {
    u64::try_from(then.elapsed().as_millis()).unwrap_or(u64::MAX)
}
