//! An export can be trusted: damage is refused with its line, and awkward places can be exported from.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use flock_browser::poll;
use harness::TempDir;

use crate::fixtures::{file, repository_file};
use crate::flockctl::stores::{both, on, path, postgres, sqlite};
use crate::flockctl::views::shop;
use crate::orders::{copy_order, no_views, place};

const PROGRAM: &str = env!("CARGO_BIN_EXE_flockctl");
const NOBODY: u32 = 65534;

/// Each was written when its format was new, and never changes.
fn fixture(format: u8) -> String {
    repository_file(&format!("flock-actix/tests/stores/fixtures/export-{format}.jsonl"))
}

fn import(folder: &TempDir, content: &str) -> String {
    format!("store import {}", file(folder, "input", 0o600, content))
}

#[test]
fn an_export_of_the_second_format_imports_whole_also_from_windows() {
    let folder = TempDir::new().unwrap();
    let ctl = on(&sqlite(&folder, "new.db"));
    ctl.ok(&import(&folder, &format!("\u{feff}{}", fixture(2).replace('\n', "\r\n"))));
    assert_eq!(ctl.ok("store export -"), fixture(2));
}

#[test]
fn a_line_that_is_changed_or_lost_is_refused_by_its_number() {
    let (folder, text) = (TempDir::new().unwrap(), fixture(2));
    let ctl = on(&sqlite(&folder, "new.db"));
    for (number, line) in (1..).zip(text.split_inclusive('\n')) {
        let changed = text
            .replace(line, &line.replacen("order", "ordex", 1).replace("export\":2", "export\":1"));
        ctl.fails(&import(&folder, &changed), 1, &format!("line {number}: its checksum is wrong"));
        ctl.fails(&import(&folder, &text.replace(line, "")), 1, &format!("line {number}: "));
    }
    ctl.fails("store export -", 3, "the store has no birds");
}

#[test]
fn junk_records_and_entries_without_a_bird_are_imported_only_on_request() {
    let (folder, server) = (TempDir::new().unwrap(), postgres());
    let orphan = fixture(1).replace(r#"g-ada","key":"kr"#, r#"g-eve","key":"kr"#);
    let junk = orphan.replace(r#""record":"Aoel"#, r#""record":"AsHB"#);
    for ctl in both(&folder, server.as_ref()).iter().map(|url| on(url)) {
        ctl.fails(&import(&folder, &orphan), 1, "line 7: no line before it has its bird, g-eve");
        ctl.fails(&import(&folder, &junk), 1, "line 2: the record of g-ada is damaged");
        ctl.ok(&(import(&folder, &junk) + " --accept-damaged"));
        ctl.fails("store export -", 0, "g-ada is damaged (1 in all)");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_large_wrong_file_is_refused_within_a_gigabyte() {
    let (folder, list) = (TempDir::new().unwrap(), format!("[{}0]", "[0],".repeat(10 << 20)));
    let after_header = format!("{}\n{{\"a\":{list}}}", fixture(1).lines().next().unwrap());
    for (content, cause) in
        [(list, "line 1: it is longer"), (after_header, "line 2: it isn't a row")]
    {
        let mut shell = Command::new("sh");
        shell.args(["-c", "ulimit -v 1048576; exec \"$0\" \"$@\"", PROGRAM]);
        shell
            .args(import(&folder, &content).split(' '))
            .args(["--store", &sqlite(&folder, "new.db")]);
        let run = shell.output().unwrap();
        assert!(String::from_utf8_lossy(&run.stderr).contains(cause), "{run:?}");
    }
}

#[tokio::test]
async fn an_export_waits_for_a_slow_pipe_although_the_server_ends_idle_transactions() {
    let Some(server) = postgres() else { return };
    place(&shop(server.url(), no_views).await, 0, "ada", 1).await;
    copy_order(server.url(), 1..5000).await;
    server.query("ALTER ROLE postgres SET idle_in_transaction_session_timeout = 500").unwrap();
    let mut export = on(&server.url()).command("store export -");
    let export = export.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let idle = "SELECT count(*) FROM pg_stat_activity
                WHERE state = 'idle in transaction' AND state_change < now() - interval '1 s'";
    poll(|| server.query(idle).unwrap(), |count| count.trim() == "1");
    assert!(export.wait_with_output().unwrap().status.success());
}

#[test]
fn a_standby_is_exported_with_a_warning_unless_the_url_has_the_primary_too() {
    let Some(mut primary) = postgres() else { return };
    let folder = TempDir::new().unwrap();
    on(&primary.url()).ok(&import(&folder, &fixture(2)));
    let whole = on(&primary.url()).ok("store export -");
    let mut standby = primary.start_standby().unwrap();
    let export = on(&standby.url()).run("store export -");
    assert!(export.out == whole && export.err.contains("is a standby"), "{}", export.err);
    on(&standby.url()).fails(&import(&folder, &fixture(2)), 4, "read-only standby");

    let ports = [standby.listen().unwrap(), primary.listen().unwrap()];
    let both = format!("postgres://postgres@127.0.0.1:{},127.0.0.1:{}", ports[0], ports[1]);
    let export = on(&both).run("store export -");
    assert!(export.out == whole && !export.err.contains("standby"), "{}", export.err);

    primary.query("ALTER ROLE postgres SET default_transaction_read_only = on").unwrap();
    assert!(on(&primary.url()).ok("store export -") == whole);
}

#[tokio::test]
async fn an_export_that_a_standby_ends_says_how_to_avoid_that() {
    let Some(primary) = postgres() else { return };
    place(&shop(primary.url(), no_views).await, 0, "ada", 1).await;
    copy_order(primary.url(), 1..5000).await;
    primary.configure("max_standby_streaming_delay = 0").unwrap();
    let standby = primary.start_standby().unwrap();
    let mut export = on(&standby.url()).command("store export -");
    let export = export.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let waiting = "SELECT count(*) FROM pg_stat_activity
                   WHERE state = 'idle in transaction' AND state_change < now() - interval '1 s'";
    poll(|| standby.query(waiting).unwrap(), |count| count == "1");
    primary.query("TRUNCATE flock_birds").unwrap();
    poll(|| standby.query(waiting).unwrap(), |count| count == "0");
    let export = export.wait_with_output().unwrap();
    let error = String::from_utf8_lossy(&export.stderr);
    assert!(!export.status.success() && error.contains("hot_standby_feedback"), "{error}");
}

#[test]
fn a_user_who_may_not_read_views_exports_the_rest() {
    let (Some(server), folder) = (postgres(), TempDir::new().unwrap()) else { return };
    on(&server.url()).ok(&import(&folder, &fixture(2)));
    server.query("CREATE USER ada; GRANT SELECT ON ALL TABLES IN SCHEMA public TO ada").unwrap();
    let ada = on(&server.url().replace("//postgres@", "//ada@"));
    assert_eq!(ada.ok("store export -").lines().count(), fixture(2).lines().count());
    server.query("REVOKE SELECT ON flock_view_gaps FROM ada").unwrap();
    ada.fails("store export -", 0, "views are left out");
}

#[tokio::test]
async fn a_read_only_folder_is_exported_with_the_commits_in_its_log() {
    let (live, backup) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    on(&sqlite(&live, "closed.db")).ok(&import(&live, &fixture(2)));
    let nest = shop(sqlite(&live, "open.db"), no_views).await;
    place(&nest, 7, "ada", 1).await;
    for name in ["closed.db", "open.db", "open.db-wal"] {
        file(&backup, name, 0o444, fs::read(path(&live, name)).unwrap());
    }
    // Root may write everywhere, and another user may not reach the build.
    assert!(Command::new("cp").arg(PROGRAM).arg(backup.path()).status().unwrap().success());
    fs::set_permissions(backup.path(), Permissions::from_mode(0o555)).unwrap();
    let [closed, open] = ["closed.db", "open.db"].map(|name| {
        let mut export = Command::new(path(&backup, "flockctl"));
        if backup.path().metadata().unwrap().uid() == 0 {
            export.uid(NOBODY);
        }
        export.args(["store", "export", "-", "--store", &sqlite(&backup, name)]).output().unwrap()
    });
    fs::set_permissions(backup.path(), Permissions::from_mode(0o700)).unwrap();
    assert!(closed.status.success() && closed.stdout == fixture(2).as_bytes(), "{closed:?}");
    assert!(
        open.status.success() && String::from_utf8_lossy(&open.stdout).contains("order-7"),
        "{open:?}"
    );
}
