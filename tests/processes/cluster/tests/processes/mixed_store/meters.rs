//! A released nest and a current one that run `MeterBird`s. Needs version 0.1.4 or later.

use flock_tests::protocol::MeterCommand::{self, Read, Share};
use flock_tests::protocol::{Command, Health, Metered, Orders, Shared};
use flock_tests::{Build, Nests, Release, eventually};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::NEST;
use crate::mixed_flock::await_json;
use crate::mixed_store::pair::{SOON, execute};

/// Two nests with three meters each.
pub(super) struct Meters {
    pub(super) nests: Nests,
    store: String,
    release: Release,
    /// The name of the nest that runs the release.
    released: &'static str,
    /// They run on the first nest and on the second in turn.
    pub(super) ids: Vec<u32>,
}

impl Meters {
    pub(super) fn start(
        release: Release,
        store: String,
        released: &'static str,
        names: [&str; 2],
    ) -> Self {
        let mut meters =
            Self { nests: Nests::keyed(NEST, 0), store, release, released, ids: Vec::new() };
        names.iter().for_each(|nest| meters.join(nest));
        let mut id = 0;
        for nest in names.repeat(3) {
            eventually(SOON, || {
                id += 1;
                let home = meters.ask::<Metered>(nest, id, Read)?.nest;
                if home == nest { Ok(()) } else { Err(format!("no meter runs on {nest}")) }
            });
            meters.ids.push(id);
        }
        meters
    }

    pub(super) fn join(&mut self, nest: &str) {
        let build = if nest == self.released { Build::Of(self.release) } else { Build::Current };
        let store = Some(self.store.clone());
        self.nests.join_of(build, nest, |orders| Orders {
            store,
            has_meters: true,
            serves_http: true,
            ..orders
        });
        self.nests.agree();
    }

    pub(super) fn ask<T: DeserializeOwned>(
        &self,
        nest: &str,
        id: u32,
        command: MeterCommand,
    ) -> Result<T, String> {
        self.nests.nest(nest).ask(Command::Meter(id, command))
    }

    #[track_caller]
    pub(super) fn tell_all(&self, nest: &str, command: &MeterCommand) {
        for id in &self.ids {
            assert_eq!(self.ask(nest, *id, command.clone()), Ok(()), "{nest} to meter {id}");
        }
    }

    /// Has the current nest give each meter this reading, in transactions of two meters.
    pub(super) fn share(&self, reading: i64) -> Vec<Shared> {
        let share = |ids: &[u32]| self.ask("current", ids[0], Share { with: ids[1], reading });
        self.ids.chunks(2).map(|ids| share(ids).unwrap()).collect()
    }

    pub(super) fn read(&self, nest: &str) -> Vec<Metered> {
        self.ids.iter().map(|id| self.ask(nest, *id, Read).unwrap()).collect()
    }

    pub(super) fn insert(&self, readings: impl IntoIterator<Item = i64>) {
        let rows = readings.into_iter().flat_map(|reading| {
            self.ids
                .iter()
                .map(move |id| format!(r#"('meter-{id}', 'note', '{{"reading": {reading}}}')"#))
        });
        let rows = rows.collect::<Vec<_>>().join(", ");
        execute(&self.store, &format!("INSERT INTO flock_inbox_flock_tests VALUES {rows}"));
    }

    #[track_caller]
    pub(super) fn await_readings(&self, nest: &str, wanted: std::ops::Range<i64>) {
        for id in &self.ids {
            eventually(SOON, || match self.ask::<Metered>(nest, *id, Read)? {
                seen if wanted.clone().eq(seen.readings.clone()) => Ok(()),
                seen => Err(format!("{nest} sees meter {id} as {seen:?}")),
            });
        }
    }

    #[track_caller]
    pub(super) fn assert_all_frames_were_understood(&self) {
        for nest in self.nests.all() {
            let Health { panics, noticed, .. } = nest.ask(Command::Health);
            assert_eq!((panics, noticed), (0, 0), "{}", nest.name());
        }
    }

    #[track_caller]
    pub(super) fn await_json(&self, nest: &str, route: &str, is_wanted: impl Fn(&Value) -> bool) {
        await_json(&self.nests.nest(nest).ask::<String>(Command::HttpAddress), route, is_wanted);
    }
}
