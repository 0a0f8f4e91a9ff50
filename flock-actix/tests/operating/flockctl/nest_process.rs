//! A nest in a process of its own, which is this test program again.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, Command, Stdio};

use crate::fixtures::TOKEN;
use crate::flockctl::program::Ctl;
use crate::flockctl::{purse, users};

/// In these variables, a test that runs itself again as a nest finds its store and its release.
const STORE: &str = "CANARY_STORE";
const RELEASE: &str = "CANARY_RELEASE";

/// The release that has users. All others have purses.
pub(super) const USERS: &str = "users";

/// Runs a nest until standard input ends, if this process is meant to.
pub(super) async fn serve_if_asked() -> bool {
    let (Ok(store), Ok(release)) = (std::env::var(STORE), std::env::var(RELEASE)) else {
        return false;
    };
    let nest =
        if release == USERS { users::builder(&store) } else { purse::builder(&store, &release) };
    let nest = nest.join().await.unwrap();
    println!("\nhttp://{}", nest.http_address().unwrap());
    std::io::stdin().read_to_end(&mut Vec::new()).unwrap();
    nest.leave().await.unwrap();
    true
}

/// A process, which is killed when it is dropped.
pub(super) struct Nest {
    process: Child,
    pub(super) ctl: Ctl,
}

impl Nest {
    pub(super) fn start(store: &str, release: &str) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["canary::a_faulty_release_is_repaired_on_sqlite", "--nocapture"]);
        command
            .env(STORE, store)
            .env(RELEASE, release)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut nest = Self { process: command.spawn().unwrap(), ctl: Ctl::default() };
        let mut lines = BufReader::new(nest.process.stdout.as_mut().unwrap()).lines();
        let url = lines.find_map(|line| line.ok().filter(|text| text.starts_with("http://")));
        nest.ctl =
            nest.ctl.with("FLOCK_URL", url.expect("the nest starts")).with("FLOCK_TOKEN", TOKEN);
        nest
    }

    pub(super) fn leave(mut self) {
        assert!(self.process.wait().unwrap().success());
    }
}

impl Drop for Nest {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
