//! Without a key or a token, a nest serves only the processes of its own user.

use std::io::{BufRead as _, BufReader, Read as _, Write as _, stderr, stdin};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use flock_actix::watching::Event;
use harness::{Http, TempDir};

use crate::common::{lone, seed, until};

const NOBODY: u32 = 65534;

/// Is set in the process of the other user.
const SEED: &str = "OTHER_USERS_SEED";

/// The URL of the live page. Is set in the process of the other user.
const PAGE: &str = "OTHER_USERS_PAGE";

/// Prepares to run the current test as another user, if this process may do that.
fn as_other_user(variable: &str, value: String) -> Option<Command> {
    if TempDir::new().unwrap().path().metadata().unwrap().uid() != 0 {
        stderr().write_all(b"SKIPPED a test: it needs root\n").unwrap();
        return None;
    }
    // The other user may have no right to the folder of the build.
    let mut command = Command::new("/proc/self/exe");
    command.args(["--nocapture", "--exact", std::thread::current().name().unwrap()]);
    command.env_clear().env(variable, value).uid(NOBODY).gid(NOBODY);
    Some(command)
}

fn status_of(page: &str, path: &str) -> u16 {
    Http::default().get(&format!("{page}{path}"), None).unwrap().finish().unwrap().0
}

/// Runs a nest until the standard input ends. It is insecure, so only the first user's nests check anything.
async fn run_nest_of_other_user(first: String) {
    let nest = lone("users").insecure().seeds([first]).join().await.unwrap();
    println!("\nlistens on {}", seed(&nest));
    tokio::task::spawn_blocking(|| stdin().read_to_end(&mut Vec::new())).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_nest_without_a_key_neither_admits_nor_joins_a_nest_of_another_user() {
    if let Ok(first) = std::env::var(SEED) {
        return run_nest_of_other_user(first).await;
    }
    let first = lone("users").join().await.unwrap();
    let mut events = first.events();
    let Some(mut command) = as_other_user(SEED, seed(&first)) else { return };
    let mut other = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(other.stdout.take().unwrap()).lines();
    let address = lines.find_map(|line| Some(line.ok()?.strip_prefix("listens on ")?.to_owned()));

    let is_other_user = |event: &Event| {
        matches!(event, Event::Refused { why, .. } if why.contains("another user")).then_some(())
    };
    until(&mut events, is_other_user).await;
    let dialler = lone("users").seeds(address);
    let mut events = dialler.events();
    let dialler = dialler.join().await.unwrap();
    until(&mut events, is_other_user).await;
    assert_eq!((first.nests().await.len(), dialler.nests().await.len()), (1, 1));
    assert!(other.wait().unwrap().success());
}

#[tokio::test]
async fn without_a_token_another_user_gets_only_the_probes_and_the_metrics() {
    let nest = lone("users").http("127.0.0.1:0").local().await.unwrap();
    let own_page = format!("http://{}", nest.http_address().unwrap());
    assert_eq!(status_of(&own_page, "/api/nests"), 200);
    if let Ok(page) = std::env::var(PAGE) {
        let paths = ["/alive", "/ready", "/metrics", "/api/nests", "/api/birds", "/api/config"];
        assert_eq!(paths.map(|path| status_of(&page, path)), [200, 200, 200, 403, 403, 403]);
        println!("\nserves {own_page}");
        stdin().read_to_end(&mut Vec::new()).unwrap();
        return;
    }
    let Some(mut command) = as_other_user(PAGE, own_page) else { return };
    let mut other = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(other.stdout.take().unwrap()).lines();
    let page = lines.find_map(|line| Some(line.ok()?.strip_prefix("serves ")?.to_owned()));
    let status_for_root = page.map(|page| status_of(&page, "/api/nests"));
    assert!(other.wait().unwrap().success());
    assert_eq!(status_for_root, Some(200));
}
