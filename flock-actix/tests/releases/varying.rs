//! The check refuses a default or an upgrade that gives another value each time.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, UNIX_EPOCH};

use flock_actix::check::Verdict;
use serde::{Deserialize, Serialize, Serializer};

use crate::check::{assert_finds, check};
use crate::fields::assert_says;
use crate::site::Site;
use crate::varying::old_lines::NotesCalls as _;
use crate::varying::plain::NotesCalls as _;
use crate::wallets::{first, retyped, with_token};

pub(crate) fn random() -> u64 {
    RandomState::new().hash_one(0)
}

fn seconds() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

/// Is written differently each time, as an encrypted value is.
#[derive(Default, Deserialize)]
#[serde(from = "(u64, u64)")]
struct Secret(u64);

impl From<(u64, u64)> for Secret {
    fn from((nonce, hidden): (u64, u64)) -> Self {
        Self(nonce ^ hidden)
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let nonce = random();
        (nonce, nonce ^ self.0).serialize(serializer)
    }
}

fn all_bytes() -> HashSet<u8> {
    (0..=u8::MAX).collect()
}

/// A build of the species `note`, whose state, entries and items are a `Note`.
macro_rules! build {
    ($build:ident, $(#[$table:meta])? { $($fields:tt)* } $($upgrade:item)*) => {
        #[allow(dead_code, reason = "each test uses its own part of a build")]
        mod $build {
            use flock_actix::logs::StoredLog;
            use flock_actix::state::StoredMap;
            use flock_actix::*;

            use super::*;

            #[derive(Default, Serialize, Deserialize, views::Table)]
            #[table("notes", of = Notes)]
            $(#[$table])?
            pub(super) struct Note { words: u32, $($fields)* }

            $($upgrade)*

            #[derive(Hatch)]
            pub(super) struct Notes {
                state: Stored<Note>,
                #[hatch(map = "drafts")]
                drafts: StoredMap<u32, Note>,
                #[hatch(log = "history")]
                history: StoredLog<Note>,
            }

            #[species("note", id = u32)]
            impl Notes {
                pub(super) fn write(&mut self) {
                    self.state.write().words += 1;
                }

                pub(super) fn draft(&mut self) {
                    self.drafts.insert(1, Note::default());
                    self.history.push(Note::default());
                }
            }
        }
    };
}

build!(plain, {});
build!(with_id, #[table(version = 2)] { #[serde(default = "random")] key: u64 });
build!(with_time, { #[serde(default = "seconds")] #[table(skip)] created: u64 });
build!(steady, {
    #[serde(default = "all_bytes")] #[table(skip)] allowed: HashSet<u8>,
    #[serde(default)] #[table(skip)] secret: Secret,
    #[serde(skip, default = "random")] cache: u64,
    key: Option<u64>,
});

#[derive(Default, Serialize, Deserialize)]
struct OldLine {
    units: u32,
}

#[derive(Default, Serialize, Deserialize)]
struct Line {
    units: u32,
    #[serde(default = "random")]
    line_key: u64,
}

build!(old_lines, { lines: [OldLine; 2] });
build!(keyed_lines, { lines: Vec<Line> });

macro_rules! upgraded {
    ($build:ident, $(#[$of_key:meta])?) => {
        build!($build, { $(#[$of_key])? key: u64 }
            use flock_actix::state::{OldState, Versioned, versioned};

            #[versioned]
            impl Versioned for Note {
                const VERSION: u32 = 2;

                fn upgrade(_: OldState) -> anyhow::Result<Self> {
                    Ok(Self { words: 1, key: random() })
                }
            }
        );
    };
}

upgraded!(shown_upgrade,);
upgraded!(hidden_upgrade, #[table(skip)]);

/// Stores the states of notes 1 and 2, and perhaps an entry and an item of note 2.
async fn store_notes(site: &Site, with_draft: bool) {
    let nest = site.nest::<plain::Notes>().await;
    let note = |id| nest.by_id::<plain::Notes>(id).unwrap();
    note(1).write().await.unwrap();
    note(2).write().await.unwrap();
    if with_draft {
        note(2).draft().await.unwrap();
    }
    nest.leave().await.unwrap();
}

on!(memory, sqlite, postgres: a_random_default_is_refused_although_the_table_has_a_new_version);
async fn a_random_default_is_refused_although_the_table_has_a_new_version(site: &Site) {
    store_notes(site, true).await;
    let report = check::<with_id::Notes>(site).await;
    let findings = [
        "2 varying note-1: the default of `key` in the state",
        "1 varying note-2: the default of `key` in an entry of the map \"drafts\"",
        "1 varying note-2: the default of `key` in an item of the log \"history\"",
    ];
    assert_finds(&report, 2, &findings);
    assert_says(report, &["2 birds, 2 varying", "Make the field an `Option`", "FAILED"]);
}

on!(sqlite: a_default_from_a_clock_of_seconds_is_refused);
async fn a_default_from_a_clock_of_seconds_is_refused(site: &Site) {
    store_notes(site, false).await;
    let report = check::<with_time::Notes>(site).await;
    assert_eq!(report.exit_code(), 2.into());
    assert_says(report, &["varying: the default of `created` in the state"]);
}

on!(memory: a_default_that_only_looks_different_passes);
async fn a_default_that_only_looks_different_passes(site: &Site) {
    store_notes(site, true).await;
    assert_finds(&check::<steady::Notes>(site).await, 0, &[]);
}

on!(memory: a_varying_default_is_found_inside_a_list);
async fn a_varying_default_is_found_inside_a_list(site: &Site) {
    let nest = site.nest::<old_lines::Notes>().await;
    nest.by_id::<old_lines::Notes>(1).unwrap().write().await.unwrap();
    let findings = ["1 varying note-1: the default of `line_key` in the state"];
    assert_finds(&check::<keyed_lines::Notes>(site).await, 2, &findings);
}

on!(memory: a_varying_default_is_refused_in_waiting_work);
async fn a_varying_default_is_refused_in_waiting_work(site: &Site) {
    let nest = site.nest::<retyped::Wallet>().await;
    call!(nest, retyped[9].add_one()).unwrap();
    nest.leave().await.unwrap();
    // Wallet 9 doesn't hatch, so the message to it waits.
    let nest = site.nest::<first::Wallet>().await;
    call!(nest, first[1].plan(7, Duration::from_secs(3600), 9)).unwrap();
    nest.leave().await.unwrap();
    let report = check::<with_token::Wallet>(site).await;
    for work in ["a message Add to wallet", "a reminder with Due<Sum>", "a job Sum"] {
        assert_says(&report, &[&format!("varying: the default of `token` in {work}")]);
    }
}

on!(memory: a_varying_upgrade_passes_only_if_it_is_stored_at_once_and_no_row_shows_it);
async fn a_varying_upgrade_passes_only_if_it_is_stored_at_once_and_no_row_shows_it(site: &Site) {
    store_notes(site, false).await;
    assert_eq!(check::<hidden_upgrade::Notes>(site).await.exit_code(), 0.into());
    let report = check::<shown_upgrade::Notes>(site).await;
    assert_eq!(report.birds_with(Verdict::Varying), 2);
    assert_says(report, &["varying: the rows of the view notes", "`upgrade`", "FAILED"]);

    store_notes(site, true).await;
    let report = check::<hidden_upgrade::Notes>(site).await;
    assert_eq!(report.birds_with(Verdict::Varying), 1);
    assert_says(report, &["varying: an entry of the map", "varying: an item of the log"]);
}
