use std::collections::BTreeMap;
use std::time::Duration;

use flock_actix::feeds::{Absent, Returned};
use flock_actix::prelude::*;

#[derive(Hatch)]
pub struct Table {
    sits_out: Stored<BTreeMap<String, bool>>,
    feed: Feed<Self>,
}

impl Publishes for Table {
    type Event = ();
    type Presence = ();
}

#[species("table", id = u64)]
impl Table {
    pub fn sit_down(&mut self, user: String) -> Result<(), MethodError> {
        self.feed.expect(&user, Duration::from_secs(30))?;
        self.sits_out.write().insert(user, false);
        Ok(())
    }

    pub fn stand_up(&mut self, user: String) {
        self.feed.stop_expecting(&user);
        self.sits_out.write().remove(&user);
    }

    fn absent(&mut self, due: Due<Absent>) {
        self.sits_out.write().insert(due.value.user, true);
    }

    fn returned(&mut self, due: Due<Returned>) {
        self.sits_out.write().insert(due.value.user, false);
    }
}
