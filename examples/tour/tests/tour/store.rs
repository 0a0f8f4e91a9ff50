//! Tests `nest --store`, above all with the files of earlier versions.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rusqlite::Connection;
use tour::old_files::OldFiles;
use tour::store::Files;

use crate::programs::{BIRDS, Ended, NEST, PATIENCE, TempFolder};

// Never change these fixtures: users have such files on disk.
/// A file of version 0.1.1.
const FORMAT_1: &str = include_str!("../fixtures/format-1.txt");
/// A file of version 0.1.0, with user-0001 at 41, user-0002 at 7, and robin at `i64::MAX`.
const SQLITE: &[u8] = include_bytes!("../fixtures/version-0.1.0.db");
/// A store of version 0.1.2, with user-0001 at 42, user-0002 at 8, and user-0003 at 1.
const STORE: &[u8] = include_bytes!("../fixtures/version-0.1.2.db");

/// The users of [`SQLITE`] in format 1.
const TEXT: &str = r#"flock ticker positions format 1
00000000000000000041                                "user-0001"
00000000000000000007                                "user-0002"
"#;

#[test]
fn three_nests_open_an_old_file_at_once_and_count_on_after_a_kill() {
    for (name, content) in [("old.db", SQLITE), ("old.txt", TEXT.as_bytes())] {
        let (_temp, file) = file_with(name, content);
        for expected in [[42, 8, 1], [43, 9, 2]] {
            let mut nests = [(); 3].map(|()| Ended::spawn(nest().arg("--store").arg(&file)));
            let [address, ..] = nests.each_mut().map(Ended::address);
            assert_eq!(next_positions(&address), expected, "{name}");
        }
        assert!(fs::read(&file).unwrap() == content, "{name} has changed");
    }
}

#[test]
fn tickers_count_on_in_a_store_of_version_0_1_2() {
    let (_temp, file) = file_with("released.db", STORE);
    let mut nest = Ended::spawn(nest().arg("--store").arg(&file));
    assert_eq!(next_positions(&nest.address()), [43, 9, 2]);
}

#[test]
fn a_nest_may_be_killed_at_any_time_while_it_opens_an_old_file() {
    for (name, content) in [("killed.db", SQLITE), ("killed.txt", TEXT.as_bytes())] {
        let (_temp, file) = file_with(name, content);
        let start = || Ended::spawn(nest().arg("--store").arg(&file));
        // Each nest dies a little later than the one before, and finds what that one has left.
        for millis in (0..60).step_by(3) {
            let _nest = start();
            std::thread::sleep(Duration::from_millis(millis));
        }
        assert_eq!(next_positions(&start().address()), [42, 8, 1], "{name}");
    }
}

#[test]
fn without_the_option_a_nest_reads_the_default_files_of_both_versions() {
    let (temp, db) = file_with("flock-tickers.db", SQLITE);
    let text = temp.0.join("flock-tickers.txt");
    fs::write(&text, TEXT.replace("041", "005").replace("007", "070")).unwrap();
    let start = || Ended::spawn(nest().env("TMPDIR", &temp.0));
    assert_eq!(next_positions(&start().address()), [42, 71, 1]);
    // A ticker that has been started needs the old files no longer.
    [db, text].iter().for_each(|file| fs::remove_file(file).unwrap());
    assert_eq!(next_positions(&start().address()), [43, 72, 2]);
}

#[test]
fn every_position_of_the_fixtures_is_read() {
    let (_temp, file) = file_with("fixture.txt", FORMAT_1.as_bytes());
    assert_eq!(positions(&file, ["robin", "two\nlines", "wren"]), [7, u64::MAX, 0]);
    let (_temp, file) = file_with("fixture.db", SQLITE);
    assert_eq!(positions(&file, ["robin", "user-0001", "wren"]), [u64::MAX / 2, 41, 0]);
}

#[test]
fn what_an_old_nest_has_left_in_the_write_ahead_log_is_read() {
    let (_temp, file) = file_with("logged.db", SQLITE);
    // While this connection is open, its change is only in the write-ahead log.
    let old_nest = Connection::open(&file).unwrap();
    old_nest.execute("UPDATE tickers SET position = 50", []).unwrap();
    assert_eq!(positions(&file, ["user-0001"]), [50]);
}

#[test]
fn a_text_file_is_read_as_editors_and_shells_save_it() {
    let utf16 = |unit: fn(u16) -> [u8; 2]| {
        format!("\u{feff}{TEXT}").encode_utf16().flat_map(unit).collect::<Vec<_>>()
    };
    for content in [
        TEXT.replace('\n', "\r\n").into_bytes(),
        TEXT.replace('\n', "\r").into_bytes(),
        TEXT.replace('\n', " \n\n").into_bytes(),
        TEXT.replace("        ", "\t").replace("000000", "").into_bytes(),
        TEXT.trim_end().into(),
        format!("\u{feff}{TEXT}").into_bytes(),
        format!("{TEXT}3 \"user-0001\"\n").into_bytes(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
    ] {
        let (_temp, file) = file_with("saved.txt", &content);
        let shown = content.escape_ascii();
        assert_eq!(positions(&file, ["user-0001", "user-0002"]), [41, 7], "{shown}");
    }
}

#[test]
fn an_old_nest_may_have_died_at_any_byte_of_a_new_line() {
    for length in FORMAT_1.trim_end().rfind('\n').unwrap() + 1..FORMAT_1.trim_end().len() {
        let (_temp, file) = file_with("torn.txt", &FORMAT_1.as_bytes()[..length]);
        assert_eq!(positions(&file, ["robin", "two\nlines"]), [7, 0], "{length} bytes");
    }
}

#[test]
fn a_foreign_or_damaged_file_is_refused_and_stays_unchanged() {
    let changed = |sql: &str| {
        let (_temp, file) = file_with("changed.db", SQLITE);
        Connection::open(&file).unwrap().execute_batch(sql).unwrap();
        fs::read(file).unwrap()
    };
    for (content, expected) in [
        (b"a shopping list".to_vec(), "isn't a file of positions"),
        (FORMAT_1.replace("format 1", "format 12").into_bytes(), "has format 12"),
        (FORMAT_1.replace("007", "0x7").into_bytes(), "line 2 is damaged"),
        ([FORMAT_1.as_bytes(), b"1 \"m\xf6we\"\n"].concat(), "line 4 is damaged"),
        (b"SQLite format 3\0\x10\0".to_vec(), "not a database"),
        (changed("ALTER TABLE tickers RENAME TO flock_birds"), "another application's table"),
        (changed("UPDATE tickers SET position = -1"), "\"robin\" is damaged"),
    ] {
        let (_temp, file) = file_with("refused", &content);
        let told = refusal(&file);
        assert!(told.contains(expected) && told.contains("refused"), "{told}");
        assert!(fs::read(file).unwrap() == content, "{expected}: the file has changed");
    }
}

#[test]
fn the_error_names_a_path_that_cannot_be_a_store() {
    let temp = TempFolder::new("paths");
    for (name, expected) in [("no/such.db", "doesn't exist"), ("", "a folder")] {
        let told = refusal(&temp.0.join(name));
        assert!(told.contains(expected) && told.contains("paths"), "{told}");
    }
}

/// Writes a file into a new folder, which is named after the file.
fn file_with(name: &str, content: &[u8]) -> (TempFolder, PathBuf) {
    let temp = TempFolder::new(&format!("store-{name}"));
    let file = temp.0.join(name);
    fs::write(&file, content).unwrap();
    (temp, file)
}

fn positions<const N: usize>(file: &Path, names: [&str; N]) -> Vec<u64> {
    let old = OldFiles::new(Files::at(file).unwrap().old);
    names.map(|name| old.position(name)).into()
}

fn nest() -> Command {
    let mut nest = Command::new(NEST);
    nest.args(["--listen", "127.0.0.1:0"]).env_remove("FLOCK_KEY");
    nest
}

/// Runs a nest that must refuse this store, and returns its error.
fn refusal(store: &Path) -> String {
    let mut nest = nest();
    nest.arg("--store").arg(store).stderr(std::process::Stdio::piped());
    let mut nest = nest.spawn().unwrap();
    let end = Instant::now() + PATIENCE;
    while nest.try_wait().unwrap().is_none() && Instant::now() < end {
        std::thread::sleep(Duration::from_millis(20));
    }
    nest.kill().unwrap();
    let output = nest.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{}", store.display());
    String::from_utf8(output.stderr).unwrap()
}

/// Starts and calls the first three tickers, and returns their positions.
fn next_positions(address: &str) -> Vec<u64> {
    let [_, told] = ["start", "call"].map(|command| {
        let mut birds = Command::new(BIRDS);
        birds.args(["--join", address, command, "3"]).env_remove("FLOCK_KEY");
        let output = birds.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    });
    told.lines().filter_map(|line| line.split_once(" is at price ")?.1.parse().ok()).collect()
}
