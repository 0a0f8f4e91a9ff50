//! The benchmark programs for the other libraries. Each is a separate package in `tests/performance/peers`,
//! built on demand. See `tests/performance/peers/common/src/lib.rs` for their protocol.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use flock_tests::cargo;
use harness::Process;
use serde::{Deserialize, Serialize};

use super::scenes::Scene;
use crate::calls::meter::{Latencies, Measured};

/// Time-out for a program to start and connect.
const PATIENCE: Duration = Duration::from_secs(60);

/// Extra time that a round may take beyond its planned duration before it times out. This margin
/// covers the warm-up and the wait for unanswered calls.
const BESIDES: Duration = Duration::from_secs(30);

/// A competing library, identified by its package name.
#[derive(Clone, Copy, Debug)]
pub(super) struct Peer(pub(super) &'static str);

pub(super) const PEERS: &[Peer] = &[Peer("elfo"), Peer("ractor_cluster"), Peer("kameo")];

impl Peer {
    /// The folder of the library's package in `tests/performance/peers`.
    fn package(self) -> PathBuf {
        let all = Path::new(env!("CARGO_MANIFEST_DIR")).join("../peers");
        all.join(self.0.replace('_', "-"))
    }

    /// The library's version, from the package's lock file.
    pub(super) fn version(self) -> anyhow::Result<String> {
        let lock = std::fs::read_to_string(self.package().join("Cargo.lock"))
            .with_context(|| format!("{} has no lock file", self.0))?;
        version_in(&lock, self.0).with_context(|| format!("the lock file has no {}", self.0))
    }

    /// Builds the library's program. Returns its path.
    pub(super) fn build(self) -> anyhow::Result<PathBuf> {
        let built = cargo::build(&self.package(), "peers", ["--release"]);
        built.map_err(|e| anyhow!(brief(&format!("{e:#}"))))
    }
}

fn version_in(lock: &str, package: &str) -> Option<String> {
    let name = format!("name = \"{package}\"");
    let version = lock.lines().skip_while(|line| *line != name).nth(1)?;
    Some(version.strip_prefix("version = \"")?.strip_suffix('"')?.to_owned())
}

/// The request for one round.
#[derive(Clone, Copy, Debug, Serialize)]
struct Order {
    casts: bool,
    in_flight: usize,
    bytes: usize,
    seconds: f64,
    callee: u32,
}

/// The results of one round.
#[derive(Clone, Copy, Debug, Deserialize)]
struct Found {
    rate: f64,
    p50_us: f64,
    p99_us: f64,
    p999_us: f64,
    caller_cpu_us: f64,
    callee_cpu_us: f64,
    failed: u64,
}

/// The two processes that benchmark one library: a caller, and the callee that it connects to.
#[derive(Debug)]
pub(super) struct Pair {
    callee: Process,
    caller: Process,
}

impl Pair {
    pub(super) fn start(program: &Path) -> anyhow::Result<Self> {
        let mut callee = Process::start(Command::new(program).arg("callee"))?;
        let address = callee.next_line(PATIENCE).context("the called process")?;
        let mut caller = Process::start(Command::new(program).args(["caller", &address]))?;
        let ready = caller.next_line(PATIENCE).context("the calling process")?;
        ensure!(
            ready == "ready",
            "the calling process sent an unexpected message: {}",
            brief(&ready)
        );
        Ok(Self { callee, caller })
    }

    /// The process ids of both processes.
    pub(super) fn pids(&self) -> [u32; 2] {
        [self.callee.pid(), self.caller.pid()]
    }

    pub(super) fn round(&mut self, scene: &Scene, span: Duration) -> anyhow::Result<Measured> {
        let Scene { casts, in_flight, bytes, .. } = *scene;
        let seconds = span.as_secs_f64();
        let callee = self.callee.pid();
        let order = Order { casts, in_flight, bytes, seconds, callee };
        let found: Found = self.caller.ask(&order, span + BESIDES)?;
        ensure!(found.rate > 0.0, "no message has arrived in the scene {}", scene.name);
        Ok(Measured {
            rate: found.rate,
            cpu_us: found.caller_cpu_us + found.callee_cpu_us,
            us: Latencies { p50: found.p50_us, p99: found.p99_us, p999: found.p999_us },
            failed: found.failed,
        })
    }
}

/// Shortens a text to one line of at most 40 words.
fn brief(text: &str) -> String {
    text.split_whitespace().take(40).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_peer_has_a_package_with_a_lock_file_that_names_its_version() {
        for peer in PEERS {
            let version = peer.version().expect("the version is in the lock file");
            let parts: Vec<_> =
                version.split(['.', '-']).map_while(|part| part.parse().ok()).collect();
            assert_eq!(Vec::<u32>::len(&parts), 3, "{} {version}", peer.0);
        }
        assert_eq!(version_in("name = \"a\"\nversion = \"1.2.3\"\n", "b"), None);
    }

    #[test]
    fn building_a_missing_package_fails() {
        let error =
            Peer("no-such-library").build().expect_err("the package doesn't exist").to_string();
        assert!(error.contains("can't be built"), "{error}");
    }

    #[test]
    fn the_error_says_how_a_program_ended() {
        let error = Pair::start(Path::new("false")).expect_err("the program ends at once");
        assert!(format!("{error:#}").contains("ended with exit status: 1"), "{error:#}");
        assert!(Pair::start(Path::new("no-such-program")).is_err());
    }
}
