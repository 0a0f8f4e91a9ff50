//! `each`, `Flock::each`, and calls to birds that don't exist.

use std::process::Stdio;
use std::time::{Duration, Instant};

use flock_actix::calls::CallError;
use flock_actix::testing::MemoryStore;
use flock_actix::{Flock, Hatching, Stored, species};
use harness::TempDir;
use serde_json::json;

use crate::common::wait_until;
use crate::fixtures::file;
use crate::flockctl::program::{Ctl, Run};
use crate::flockctl::stores::{both, path, postgres};
use crate::flockctl::users::{User, UserCalls as _, builder, prices, profile, shop, sign_up, user};

const RAISE: &str = r#"each call raise {"cents":5}"#;

/// A nest's runs, with their files.
struct Runs {
    ctl: Ctl,
    folder: TempDir,
}

impl Runs {
    fn of(nest: &Flock) -> Self {
        Self { ctl: Ctl::of(nest), folder: TempDir::new().unwrap() }
    }

    fn progress(&self) -> String {
        path(&self.folder, "progress")
    }

    /// Runs a command with this list on standard input, and with a new progress file.
    fn start(&self, command: &str, list: impl AsRef<[u8]>) -> Run {
        let _ = std::fs::remove_file(self.progress());
        let list = std::fs::File::open(file(&self.folder, "list", 0o600, list)).unwrap();
        let command = format!("{command} --rate 1000 --progress {}", self.progress());
        Run::of(self.ctl.command(&command).stdin(list))
    }

    fn resume(&self) -> Run {
        self.ctl.run(&format!("each resume --progress {}", self.progress()))
    }

    /// Makes the file look as if flockctl was killed before it had noted any answer.
    fn forget_answers(&self, keys_expire_in: i64) {
        let sql =
            "UPDATE birds SET state = 'waiting', error = NULL, key_expires_at = unixepoch() + ?";
        rusqlite::Connection::open(self.progress())
            .unwrap()
            .execute(sql, [keys_expire_in])
            .unwrap();
    }
}

#[track_caller]
fn expect(run: &Run, code: i32, words: &str) {
    assert!(run.code == code && (run.out.contains(words) || run.err.contains(words)), "{run:?}");
}

#[tokio::test]
async fn a_run_calls_each_bird_once_creates_none_and_lists_its_failures() {
    let folder = TempDir::new().unwrap();
    let server = postgres();
    for store in both(&folder, server.as_ref()) {
        let nest = shop(&store, 4).await;
        let runs = Runs::of(&nest);
        user(&nest, 2).raise(-100).await.unwrap().unwrap();
        let list = "user-0\nuser-1\nuser-0\nuser-2\nuser-9\n";
        let lower = r#"each call raise {"cents":-5}"#;
        expect(&runs.start(lower, list), 8, "--yes");
        expect(&runs.start(&format!("{lower} --dry-run"), list), 7, "would be done: 3 of 4");
        expect(&runs.start("each call rasie --dry-run", list), 7, "has no method");
        assert!(!std::fs::exists(runs.progress()).unwrap());
        assert_eq!(prices(&nest).await, [(0, 100), (1, 100), (2, 0), (3, 100)]);

        let run = runs.start(&format!("{lower} --yes"), list);
        expect(
            &run,
            7,
            "user-2: the method has returned {\"Err\":\"too low\"}\nuser-9: no durable bird",
        );
        expect(&run, 7, "done: 2 of 4 birds");
        assert_eq!(prices(&nest).await, [(0, 95), (1, 95), (2, 0), (3, 100)]);

        // This bird didn't exist when the run came to it.
        sign_up(&nest, 9..10).await;
        let resumed = runs.resume();
        expect(&resumed, 7, "done: 2 of 4 birds");
        assert!(!resumed.err.contains("resume"), "nothing is left to resume: {resumed:?}");
        assert_eq!(profile(&nest, 9).await.cents, 100);
        let again = format!("{lower} --species user --yes --progress {}", runs.progress());
        runs.ctl.fails(&again, 1, "exists already");
    }
}

#[tokio::test]
async fn a_request_in_doubt_is_repeated_only_while_its_key_lasts() {
    let nest = shop(MemoryStore::new(), 2).await;
    let runs = Runs::of(&nest);
    let list = "user-0\nuser-1";
    expect(&runs.start(&format!("{RAISE} --yes"), list), 0, "done: 2 of 2");
    runs.forget_answers(3600);
    expect(&runs.resume(), 0, "done: 2 of 2");
    assert_eq!(prices(&nest).await, [(0, 105), (1, 105)]);
    runs.forget_answers(-1);
    expect(&runs.resume(), 7, "user-1: it may have been done");

    for action in [r#"patch {"cents":1} --reason T"#, "delete", "erase"] {
        expect(&runs.start(&format!("each {action} --yes"), list), 0, "done: 2 of 2");
        assert_eq!(
            prices(&nest).await,
            if action.starts_with("patch") { vec![(0, 1), (1, 1)] } else { vec![] }
        );
        sign_up(&nest, 0..2).await;
        runs.forget_answers(3600);
        expect(&runs.resume(), 0, "done: 2 of 2");
        assert_eq!(prices(&nest).await, [(0, 100), (1, 100)], "{action}");
    }
}

/// The fixture never changes. In it, user 0 is done, 1 is in doubt with an expired key, 2 has failed, and 3 waits.
#[tokio::test]
async fn a_released_progress_file_is_resumed_in_its_own_flock_only() {
    let nest = shop(MemoryStore::new(), 4).await;
    let runs = Runs::of(&nest);
    file(&runs.folder, "progress", 0o600, include_bytes!("../../stores/fixtures/run-1.sqlite"));
    let other =
        crate::flockctl::diary::operated(Flock::builder("staging")).store(MemoryStore::new());
    let other = other.local().await.unwrap();
    let resume = format!("each resume --progress {}", runs.progress());
    Ctl::of(&other).fails(&resume, 1, "belongs to the flock shop");

    let last_line = runs.ctl.run(&format!("{resume} --json")).out.lines().last().map(String::from);
    assert_eq!(last_line, Some(json!({ "done": 3, "failed": 1, "waiting": 0 }).to_string()));
    assert_eq!(prices(&nest).await, [(0, 100), (1, 100), (2, 105), (3, 105)]);

    rusqlite::Connection::open(runs.progress())
        .unwrap()
        .pragma_update(None, "user_version", 3)
        .unwrap();
    expect(&runs.resume(), 1, "newer flockctl");
    file(&runs.folder, "progress", 0o600, "user-1\nuser-2\n");
    expect(&runs.resume(), 1, "not a database");
}

const EXPECTING: &str = "each patch @new --expect @old --reason T";

#[tokio::test]
async fn a_run_leaves_alone_and_lists_the_birds_that_lack_their_expected_values() {
    let nest = shop(MemoryStore::new(), 3).await;
    let runs = Runs::of(&nest);
    let row = |id| format!(r#"user-{id}|{{"cents":200}}|{{"cents":100,"country":null}}"#);
    let list = ["bird|new|old".into(), row(0), row(1), row(2)].join("\n");
    user(&nest, 0).visit().await.unwrap();
    user(&nest, 1).raise(1).await.unwrap().unwrap();
    let differs = "user-1: the bird isn't as expected: state.cents is 101, not 100";
    for option in ["--dry-run", "--yes"] {
        let run = runs.start(&format!("{EXPECTING} {option}"), &list);
        expect(&run, 7, differs);
        expect(&run, 7, "done: 2 of 3");
    }
    assert_eq!(prices(&nest).await, [(0, 200), (1, 101), (2, 200)]);
    // The repeat of a request that has succeeded doesn't count as a difference.
    runs.forget_answers(3600);
    expect(&runs.resume(), 7, "done: 2 of 3");

    let misspelt = runs.start(&format!("{EXPECTING} --yes"), list.replace("country", "cuontry"));
    expect(&misspelt, 7, "the expected values don't fit: `state.cuontry` isn't a field");
    expect(&runs.start(EXPECTING, "bird,new\nuser-0,1"), 2, "no column \"old\"");
    expect(&runs.start("each patch {} --expect {a} --reason T", "user-0"), 2, "isn't JSON");

    let one = r#"patch user-1 {"cents":1} --reason T --yes --expect"#;
    runs.ctl.fails(&format!(r#"{one} {{"cents":100}}"#), 1, "state.cents is 101, not 100");
    runs.ctl.ok(&format!(r#"{one} {{"cents":101}}"#));
    assert_eq!(prices(&nest).await, [(0, 200), (1, 1), (2, 200)]);
}

/// The fixture never changes. Its run sets the cents of user 0 from 100 to 1, and those of user 1 from 99 to 2.
#[tokio::test]
async fn a_progress_file_with_expected_values_is_resumed() {
    let nest = shop(MemoryStore::new(), 2).await;
    let runs = Runs::of(&nest);
    file(&runs.folder, "progress", 0o600, include_bytes!("../../stores/fixtures/run-2.sqlite"));
    expect(&runs.resume(), 7, "user-1: the bird isn't as expected");
    assert_eq!(prices(&nest).await, [(0, 1), (1, 100)]);
}

#[tokio::test]
async fn a_run_keeps_its_rate_and_its_lock_and_ends_in_order_at_a_signal() {
    let nest = shop(MemoryStore::new(), 60).await;
    let runs = Runs::of(&nest);
    let raised = async || prices(&nest).await.iter().filter(|(_, cents)| *cents == 105).count();
    let command = format!("{RAISE} --species user --rate 2 --yes --progress {}", runs.progress());
    let begun = Instant::now();
    let mut command = runs.ctl.command(&command);
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    wait_until("three birds are done", async || raised().await >= 3).await;
    assert!(begun.elapsed() > Duration::from_millis(900));
    expect(&runs.resume(), 1, "another flockctl");

    let interrupt = ["-INT", &child.id().to_string()];
    assert!(std::process::Command::new("kill").args(interrupt).status().unwrap().success());
    let run = Run::from(child.wait_with_output().unwrap());
    expect(&run, 7, "each resume --progress");
    expect(&run, 7, &format!("done: {} of 60", raised().await));
    expect(&runs.resume(), 0, "done: 60 of 60");
    assert_eq!(raised().await, 60);
}

#[tokio::test]
async fn a_wrong_command_ends_a_run_early() {
    let nest = shop(MemoryStore::new(), 1).await;
    let runs = Runs::of(&nest);
    let ids: String = (0..500).map(|id| format!("{id}\n")).collect();
    let run = runs.start("each delete --yes", ids);
    expect(&run, 7, "its first 20 birds have failed");
    assert!(run.out.lines().count() < 100, "{run:?}");
    for (command, code, words) in [
        ("each delete --yes --species=", 2, "empty"),
        ("each delete --yes --species usr", 3, "no bird of the species"),
        ("each call raise {cents} --yes", 2, "isn't JSON"),
        ("each resume --species user", 2, "from the progress file"),
        ("each delete --yes --from nowhere", 2, "can't read nowhere"),
    ] {
        expect(&runs.start(command, "user-0"), code, words);
    }
    expect(&runs.start("each delete --yes", "bird\n"), 0, "has no names");
    runs.ctl.fails("each delete --species user --yes", 2, "--progress");
    assert_eq!(prices(&nest).await, [(0, 100)]);
}

#[tokio::test]
async fn lists_are_read_as_they_are_saved_or_refused_with_the_cause() {
    let nest = shop(MemoryStore::new(), 2).await;
    let runs = Runs::of(&nest);
    let utf_16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let read = |list: &[u8]| runs.start("each delete --dry-run", list);
    for list in [
        &b"user-0\n\nuser-1"[..],
        b"name, bird\nAda, user-0\nBob, user-1\n",
        b"\xef\xbb\xbfuser-0\r\nuser-1\r\n",
        b"\"user-0\"\r\"user-1\"\r",
        b"name,Bird\n\"Lovelace, Ada\",user-0\n\"two\nlines\",user-1\n,\n",
        b"sep=;\r\nbird;cents\r\nuser-0;1,50\r\nuser-1;2,00\r\n",
        &utf_16("\u{feff}id\tbird\r\n0\tuser-0\r\n1\tuser-1\r\n"),
        b" account \n---------\n user-0\n user-1\n(2 rows)\n\n",
        b" name |  bird  \n------+--------\n \"a   | user-0\n b, c | user-1\n(2 Zeilen)\n",
        b"id|bird\n0|user-0\n1|user-1\n(2 rows)\n",
    ] {
        expect(&read(list), 0, "would be done: 2 of 2");
    }
    expect(&runs.start("each delete --dry-run --column who", "who,bird\nuser-0,x"), 0, "1 of 1");
    for (list, words) in [
        (&b"user-0|100\nuser-1|100\n"[..], "no column \"bird\""),
        (b"bird,bird\nuser-0,user-1\n", "several columns \"bird\""),
        (b"  bird  |  Bird\n--------+--------\n user-0 | user-1\n", "several columns \"bird\""),
        (b"user-0\nuser-1,user-2\n", "row 2 of the list has more columns"),
        (b"bird,cents\nuser-0,1\n,2\n", "row 3 of the list has no valid name"),
        (b"bird\nuser-\xe4\n", "row 2 of the list isn't UTF-8"),
        (&utf_16("user-0\n"), "UTF-16"),
        (b"", "the list is empty"),
        (b"PK\x03\x04\x14\0", "workbook"),
        (&[b'a'; 200_000], "128 KiB"),
    ] {
        expect(&read(list), 2, words);
    }

    let own = "each patch @new --reason T --dry-run";
    let list = "bird,new\nuser-0,\"{\"\"cents\"\": 1}\"\nuser-1,{}\n";
    expect(&runs.start(own, list), 0, "user-0: state.cents: 100 -> 1\n");
    expect(&runs.start(own, format!("{list}user-1,7")), 2, "user-1 twice");
    expect(&runs.start(own, format!("{list}user-2,Ada")), 2, "no JSON for user-2");
    expect(&runs.start(own, "bird\nuser-0"), 2, "no column \"new\"");
    expect(&runs.start(own, "bird,new,new\nuser-0,{},{}"), 2, "several columns \"new\"");
}

#[tokio::test]
async fn a_call_that_creates_its_bird_says_so_asks_or_is_refused() {
    let nest = shop(MemoryStore::new(), 1).await;
    let ctl = Ctl::of(&nest);
    let raise = |id: u32| format!(r#"call user-{id} raise {{"cents":500}}"#);
    assert_eq!(ctl.run(&raise(0)).err, "");
    assert!(!ctl.in_terminal(&raise(0), "").1.contains("[y/N]"));
    ctl.ok(&format!("{} --if-exists", raise(0)));

    // This starts an instance, but creates no bird.
    profile(&nest, 1).await;
    ctl.fails(&format!("{} --if-exists", raise(1)), 3, "no durable bird");
    let (code, screen) = ctl.in_terminal(&raise(1), "\n");
    assert!(code == 8 && screen.contains("user-1 doesn't exist"), "{screen}");
    assert_eq!(prices(&nest).await, [(0, 1600)]);

    let run = ctl.run(&raise(1));
    assert_eq!(run.out, "{\"Ok\":500}\n");
    expect(&run, 0, "user-1 didn't exist, and this call has created it");
    assert!(ctl.json(&raise(2))["warning"].is_string());
    assert_eq!(ctl.in_terminal(&raise(3), "y\n").0, 0);
    assert_eq!(prices(&nest).await, [(0, 1600), (1, 500), (2, 500), (3, 500)]);
}

/// Exists as soon as it has hatched.
struct Eager(Stored<u32>);

#[species("eager", id = u32)]
impl Eager {
    async fn hatch(_: u32, bird: &Hatching) -> anyhow::Result<Self> {
        let mut eager = Self(bird.state()?);
        *eager.0.write() += 1;
        Ok(eager)
    }

    fn hatches(&self) -> u32 {
        *self.0.read()
    }
}

#[tokio::test]
async fn a_program_visits_each_bird_at_a_rate_and_creates_none() {
    let store = MemoryStore::new();
    shop(store.clone(), 1030).await.leave().await.unwrap();
    let nest = builder(store).species::<Eager>().local().await.unwrap();
    let mut users = nest.each::<User>();
    let mut visited = 0;
    while users.next().await.unwrap().is_some() {
        visited += 1;
    }
    assert_eq!(visited, 1030);

    let begun = Instant::now();
    let mut users = nest.each::<User>().per_second(10).after("user-996");
    while let Some(user) = users.next().await.unwrap() {
        assert_eq!(user.raise(5).once("rise").if_exists().await, Ok(Ok(105)));
    }
    assert!(begun.elapsed() >= Duration::from_millis(200));
    assert_eq!([profile(&nest, 996).await.cents, profile(&nest, 997).await.cents], [100, 105]);

    nest.stop("user-1").await.unwrap();
    nest.delete("user-2").await.unwrap();
    // This starts an instance, but creates no bird.
    profile(&nest, 2000).await;
    for id in [1, 2, 2000, 2001] {
        assert_eq!(
            user(&nest, id).raise(5).once("rise").if_exists().await,
            Err(CallError::NoSuchBird)
        );
    }
    let eager = nest.by_id::<Eager>(1).unwrap();
    assert_eq!(eager.hatches().fresh().if_exists().await, Err(CallError::NoSuchBird));
    assert_eq!(eager.hatches().await, Ok(1));
}
