//! Two nests that run `MeterBird`s.

use flock_tests::protocol::MeterCommand::{self, Read};
use flock_tests::protocol::{Command, Health, Metered, Orders};
use flock_tests::{Nests, eventually};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::NEST;
use crate::shared_store::pair::{SOON, execute};

/// Two nests with three meters each.
pub(super) struct Meters {
    pub(super) nests: Nests,
    store: String,
    /// They run on the first nest and on the second in turn.
    pub(super) ids: Vec<u32>,
}

impl Meters {
    pub(super) fn start(store: String, names: [&str; 2]) -> Self {
        let mut meters = Self { nests: Nests::keyed(NEST, 0), store, ids: Vec::new() };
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
        let store = Some(self.store.clone());
        self.nests.join_as(nest, |orders| Orders {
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

    /// Polls a route of a nest's JSON API until its response is `wanted`.
    #[track_caller]
    pub(super) fn await_json(&self, nest: &str, route: &str, wanted: impl Fn(&Value) -> bool) {
        let address: String = self.nests.nest(nest).ask(Command::HttpAddress);
        let client = ureq::Agent::config_builder().proxy(None).build().new_agent();
        eventually(SOON, || {
            let response = client.get(format!("http://{address}/api/{route}")).call();
            let text = response.and_then(|response| response.into_body().read_to_string());
            let text = text.map_err(|error| format!("{route}: {error}"))?;
            let is_wanted = serde_json::from_str(&text).is_ok_and(|json| wanted(&json));
            if is_wanted { Ok(()) } else { Err(format!("{route}: {text}")) }
        });
    }
}
