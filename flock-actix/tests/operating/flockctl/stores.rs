//! `store export` and `store import`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use flock_actix::Flock;
use flock_actix::testing::TestFlock;
use harness::{Postgres, TempDir};
use serde_json::{Value, json};

use crate::common::PATIENCE;
use crate::fixtures::file;
use crate::flockctl::diary::{Diary, Note, note, operated};
use crate::flockctl::program::Ctl;

/// More than a page of an export.
const MANY: usize = 210;

pub(super) fn path(folder: &TempDir, name: &str) -> String {
    folder.path().join(name).to_str().unwrap().to_owned()
}

pub(super) fn sqlite(folder: &TempDir, name: &str) -> String {
    format!("sqlite:{}", path(folder, name))
}

pub(super) fn on(store: &str) -> Ctl {
    Ctl::default().with("FLOCK_STORE", store)
}

/// The URLs of a new file and, if there is a server, of its database.
pub(super) fn both(folder: &TempDir, server: Option<&Postgres>) -> Vec<String> {
    [sqlite(folder, "store.db")].into_iter().chain(server.map(Postgres::url)).collect()
}

pub(super) fn postgres() -> Option<Postgres> {
    Postgres::is_installed().then(|| Postgres::start().unwrap())
}

/// An export without its views and checksums.
pub(super) fn in_format_1(export: &str) -> String {
    let lines =
        export.lines().filter(|line| !line.starts_with(r#"{"type":"view"#)).map(|line| match line
            .split_once(r#","views":"#)
        {
            Some((header, _)) => header.to_owned() + "}}}\n",
            None => line.rsplit_once(r#","sum":"#).unwrap().0.to_owned() + "}\n",
        });
    lines.collect::<String>().replacen(r#"export":2"#, r#"export":1"#, 1)
}

async fn nest(flock: &str, store: &str) -> Flock {
    operated(Flock::builder(flock)).store(store).local().await.unwrap()
}

async fn note_once(nest: &Flock, id: &str, key: usize) -> Vec<String> {
    let call = nest.by_id::<Diary>(id).unwrap().send(Note(key.to_string())).once(key.to_string());
    call.deadline(PATIENCE).await.unwrap()
}

/// Gives the flock `hotel` many birds, one with many entries and receipts, a stopped and a deleted
/// one. The flock `other` has one bird.
async fn fill(store: &str) {
    let hotel = nest("hotel", store).await;
    let ids: Vec<_> = (0..MANY).map(|n| format!("ü{n}")).collect();
    futures_util::future::join_all(ids.iter().map(|id| note(&hotel, id, id))).await;
    futures_util::future::join_all((0..MANY).map(|key| note_once(&hotel, "long", key))).await;
    hotel.stop("diary-ü1").await.unwrap();
    hotel.delete("diary-ü2").await.unwrap();
    hotel.leave().await.unwrap();
    let other = nest("other", store).await;
    note(&other, "ü0", "elsewhere").await;
    other.leave().await.unwrap();
}

async fn move_to(target: &str, folder: &TempDir) {
    let (source, export) = (sqlite(folder, "source.db"), path(folder, "export.jsonl"));
    fill(&source).await;
    // The deletion leaves two receipts.
    let flocks = json!({
        "hotel": { "birds": MANY + 1, "entries": 2 * MANY - 1, "receipts": MANY + 2 },
        "other": { "birds": 1, "entries": 1, "receipts": 0 },
    });
    assert_eq!(on(&source).json(&format!("store export {export}"))["flocks"], flocks);
    assert_eq!(fs::metadata(&export).unwrap().permissions().mode() & 0o777, 0o600);
    let text = fs::read_to_string(&export).unwrap();

    // Each of these fails only after rows were written.
    let lines: Vec<_> = text.lines().collect();
    let (last, before) = lines.split_last().unwrap();
    let first_twice = in_format_1(&text.replacen(lines[2], lines[1], 1));
    for (damaged, cause) in [
        (before.join("\n"), "the file is incomplete"),
        (text[..text.len() - 9].to_owned(), &*format!("line {}: ", lines.len())),
        (
            in_format_1(&text.replace(last, &last.replace("\"key\"", "\"new\":1,\"key\""))),
            "unknown field `new`",
        ),
        (first_twice, "a row occurs twice"),
    ] {
        let import = format!("store import {}", file(folder, "damaged", 0o600, damaged));
        assert!(on(target).fails(&import, 1, cause).contains("nothing was imported"));
        on(target).fails("store export -", 3, "the store has no birds");
    }

    assert_eq!(on(target).json(&format!("store import {export}"))["flocks"], flocks);
    assert!(on(target).ok("store export -") == text, "the second export differs");
    on(target).fails(&format!("store import {export}"), 1, "already has the flock hotel");

    let (hotel, ctl) = (nest("hotel", target).await, on(target));
    assert_eq!(note(&hotel, "ü1", "more").await, ["ü1", "more"]);
    assert_eq!(note(&hotel, "ü2", "new").await, ["new"]);
    note_once(&hotel, "long", 7).await;
    assert_eq!(note(&hotel, "long", "end").await.len(), MANY + 1, "a repeated key has no effect");
    assert!(ctl.run("store export - --flock hotel").err.contains("nests of hotel are running"));
    assert_eq!(ctl.ok("store export - --flock other").lines().count(), 3);
}

#[tokio::test]
async fn a_store_moves_whole_to_another_file_or_not_at_all() {
    let folder = TempDir::new().unwrap();
    move_to(&sqlite(&folder, "target.db"), &folder).await;
}

#[tokio::test]
async fn a_store_moves_whole_to_postgres_or_not_at_all() {
    if Postgres::is_installed() {
        let server = Postgres::start().unwrap();
        move_to(&server.url(), &TempDir::new().unwrap()).await;
    }
}

#[tokio::test]
async fn an_import_is_refused_while_the_flock_runs_on_the_store() {
    let folder = TempDir::new().unwrap();
    let target = sqlite(&folder, "target.db");
    let store = target.clone();
    let flock = TestFlock::with(3, move |nest| operated(nest).store(&store)).await;
    let name = Ctl::of(flock.nest(0)).run("status --json").out;
    let name = serde_json::from_str::<Value>(&name).unwrap()["flock"].take();
    let header = format!(
        r#"{{"flock_export":1,"flocks":{{{name}:{{"birds":0,"entries":0,"receipts":0}}}}}}"#
    );
    let import = format!("store import {}", file(&folder, "export", 0o600, header));
    on(&target).fails(&import, 1, "are running on this store");
}

#[test]
fn a_store_of_the_first_format_goes_through_a_pipe_and_stays_unchanged() {
    let folder = TempDir::new().unwrap();
    let old = include_bytes!("../../stores/fixtures/format-1.sqlite");
    let (source, target) = (file(&folder, "old.db", 0o600, old), sqlite(&folder, "new.db"));
    let from = on(&format!("sqlite:{source}"));

    let mut export = from.command("store export -");
    let mut export = export.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut import = Ctl::default().command(&format!("store import - --store {target}"));
    let imported = import.stdin(export.stdout.take().unwrap()).output().unwrap();

    assert!(export.wait().unwrap().success() && imported.status.success(), "{imported:?}");
    assert_eq!(on(&target).ok("store export -"), from.ok("store export -"));
    assert!(fs::read(source).unwrap() == old);
}

/// The export was made from the store when the export's format was new. Neither file ever changes.
#[test]
fn an_export_of_the_first_format_imports_whole() {
    let folder = TempDir::new().unwrap();
    let source =
        file(&folder, "old.db", 0o600, include_bytes!("../../stores/fixtures/format-2.sqlite"));
    let export =
        file(&folder, "export", 0o600, include_bytes!("../../stores/fixtures/export-1.jsonl"));
    let target = on(&sqlite(&folder, "new.db"));
    target.ok(&format!("store import {export}"));
    assert_eq!(target.ok("store export -"), on(&format!("sqlite:{source}")).ok("store export -"));
}

#[test]
fn wrong_files_and_stores_are_refused_and_leave_nothing_behind() {
    let folder = TempDir::new().unwrap();
    let (store, export) = (sqlite(&folder, "new.db"), path(&folder, "export"));
    let ctl = on(&store);
    ctl.fails(&format!("store export {export}"), 1, "it doesn't exist");
    Ctl::default().fails("store export -", 2, "hint: set FLOCK_STORE");
    for (content, cause) in [
        (&b""[..], "doesn't begin with an export's header"),
        (b"\xff\xfe{\0", "UTF-16"),
        (br#"{"flock_export":4}"#, "has format 4"),
    ] {
        ctl.fails(&format!("store import {}", file(&folder, "input", 0o600, content)), 1, cause);
    }
    let url = "postgres://ada:hunter2@127.0.0.1:1/hotel?sslmode=wrong";
    for (arguments, code) in [(format!("export - --store {url}"), 1), (format!("import {url}"), 3)]
    {
        assert!(!ctl.fails(&format!("store {arguments}"), code, "error").contains("hunter2"));
    }
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1, "only the input");

    let saved = "\u{feff}{\"flock_export\":1,\"flocks\":{\"a\":{\"birds\":0,\"entries\":0,\"receipts\":1}}}\r\n\
                 \r\n{\"type\":\"receipt\",\"expires_at\":0,\"flock\":\"a\",\"name\":\"b\",\"key\":\"AQ==\",\"value\":\"\"}\r\n";
    let input = file(&folder, "input", 0o600, saved);
    assert_eq!(
        ctl.ok(&format!("store import {input}")),
        "imported a (0 birds, 0 entries, 1 receipt)\n"
    );
    ctl.fails(&format!("store export {input}"), 1, "hint: remove it");
    ctl.fails("store export - --flock b", 3, "hint: its flocks are: a");
}
