//! Tests the store. Some tests open the same file several times, as the nests do.

use std::path::{Path, PathBuf};

use tour::store::{Store, StoreError};

/// A store file in format version 1. Never change this fixture: users have such files on disk.
const FORMAT_1: &str = include_str!("fixtures/format-1.txt");

#[tokio::test]
async fn one_nest_loads_what_another_saved() {
    let file = fresh("shared.txt");
    let (one, two) = (Store::open(&file).unwrap(), Store::open(&file).unwrap());
    one.save("robin", 7).await.unwrap();
    assert_eq!(two.load("robin").await.unwrap(), 7);
    assert_eq!(two.load("wren").await.unwrap(), 0);
}

#[tokio::test]
async fn a_position_never_goes_back() {
    let store = Store::open(&fresh("forward.txt")).unwrap();
    store.save("robin", 7).await.unwrap();
    store.save("robin", 3).await.unwrap();
    assert_eq!(store.load("robin").await.unwrap(), 7);
}

#[tokio::test]
async fn three_nests_store_a_thousand_positions_each_and_lose_none() {
    let file = fresh("busy.txt");
    let stores = [(); 3].map(|()| Store::open(&file).unwrap());
    let mut saves = Vec::new();
    for (nth, store) in stores.iter().enumerate() {
        for bird in 1..=1000 {
            saves.push(store.save(&format!("bird-{nth}-{bird}"), bird));
        }
    }
    let saved: Result<Vec<()>, StoreError> = futures_util::future::try_join_all(saves).await;
    saved.unwrap();
    for nth in 0..3 {
        for bird in (1..=1000).step_by(97) {
            let loaded = stores[0].load(&format!("bird-{nth}-{bird}")).await.unwrap();
            assert_eq!(loaded, bird);
        }
    }
}

#[test]
fn the_error_names_a_file_that_cannot_be_opened() {
    let told = format!("{:#}", Store::open(Path::new("/nowhere/at/all.txt")).unwrap_err());
    assert!(told.contains("/nowhere/at/all.txt"), "{told}");
}

#[tokio::test]
async fn format_1_is_read_and_written() {
    let (old, new) = (fresh("old.txt"), fresh("new.txt"));
    std::fs::write(&old, FORMAT_1).unwrap();
    let (reader, writer) = (Store::open(&old).unwrap(), Store::open(&new).unwrap());
    for (name, position) in [("robin", 7), ("two\nlines", u64::MAX)] {
        assert_eq!(reader.load(name).await.unwrap(), position);
        writer.save(name, 1).await.unwrap();
        writer.save(name, position).await.unwrap();
    }
    assert_eq!(std::fs::read_to_string(new).unwrap(), FORMAT_1);
}

#[tokio::test]
async fn a_writer_may_die_at_any_byte_of_a_new_line() {
    for length in FORMAT_1.trim_end().rfind('\n').unwrap() + 1..FORMAT_1.len() {
        let file = fresh("torn.txt");
        let survivor = Store::open(&file).unwrap();
        std::fs::write(&file, &FORMAT_1[..length]).unwrap();
        survivor.save("wren", 3).await.unwrap();
        let newcomer = Store::open(&file).unwrap();
        for (name, position) in [("robin", 7), ("two\nlines", 0), ("wren", 3)] {
            assert_eq!(newcomer.load(name).await.unwrap(), position, "{length} bytes");
        }
    }
}

#[test]
fn a_foreign_or_damaged_file_is_refused_and_stays_unchanged() {
    for (content, expected) in [
        ("SQLite format 3\0\x10\0", "an SQLite file"),
        ("a shopping list", "isn't a file of positions"),
        (&FORMAT_1.replace("format 1", "format 12"), "has format 12"),
        (&FORMAT_1.replace("007", "0x7"), "byte 32 is damaged"),
    ] {
        let file = fresh("refused.txt");
        std::fs::write(&file, content).unwrap();
        let error = format!("{:#}", Store::open(&file).unwrap_err());
        assert!(error.contains(expected), "{error}");
        assert_eq!(std::fs::read_to_string(file).unwrap(), content);
    }
}

fn fresh(name: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let _ = std::fs::remove_file(&path);
    path
}
