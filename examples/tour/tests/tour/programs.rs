//! Starts and ends the programs `nest` and `birds`.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

pub(crate) const NEST: &str = env!("CARGO_BIN_EXE_nest");
pub(crate) const BIRDS: &str = env!("CARGO_BIN_EXE_birds");

/// Time limit for every wait. No step takes this long, even on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// A child process that is killed when this value is dropped.
pub(crate) struct Ended(Child);

impl Drop for Ended {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Ended {
    /// Starts a nest without waiting for it.
    pub(crate) fn spawn(nest: &mut Command) -> Self {
        Self(nest.stdout(Stdio::piped()).spawn().unwrap())
    }

    /// Waits until the nest listens, and returns its address.
    pub(crate) fn address(&mut self) -> String {
        let mut told = BufReader::new(self.0.stdout.take().unwrap());
        let address = loop {
            let mut line = String::new();
            assert!(told.read_line(&mut line).unwrap() > 0, "the nest ended early");
            if let Some((_, address)) = line.split_once(" listens on ") {
                break address.trim().to_owned();
            }
        };
        std::thread::spawn(move || std::io::copy(&mut told, &mut std::io::sink()));
        address
    }
}

/// Starts a nest and waits until it listens. Returns the nest's process and address.
pub(crate) fn nest(words: &[&str], key: Option<&str>) -> (Ended, String) {
    let mut nest = Command::new(NEST);
    nest.args(words).env_remove("FLOCK_KEY").envs(key.map(|key| ("FLOCK_KEY", key)));
    let mut nest = Ended::spawn(&mut nest);
    let address = nest.address();
    (nest, address)
}

pub(crate) fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let end = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < end, "timed out while waiting for {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// An empty folder for one test. Tests that start a tour make it the tour's `TMPDIR`.
pub(crate) struct TempFolder(pub(crate) PathBuf);

impl TempFolder {
    /// The folder is in memory if possible. Beside a build, one sync of a disk can take longer than
    /// a call's deadline.
    pub(crate) fn new(name: &str) -> Self {
        let name = format!("flock-{}-{name}", std::process::id());
        let paths =
            ["/dev/shm", env!("CARGO_TARGET_TMPDIR")].map(|folder| Path::new(folder).join(&name));
        let is_made = |path: &PathBuf| {
            let _ = std::fs::remove_dir_all(path);
            std::fs::create_dir(path).is_ok()
        };
        Self(paths.into_iter().find(is_made).expect("cannot make a folder"))
    }

    pub(crate) fn entries(&self) -> Vec<PathBuf> {
        std::fs::read_dir(&self.0).unwrap().map(|entry| entry.unwrap().path()).collect()
    }
}

impl Drop for TempFolder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
