//! Notices that the flock has lost a nest. The browsers of that nest need time to find another.

use std::sync::Mutex;

use flock_proto::{NestId, Time, View};

use crate::runtime::lock;

#[derive(Default)]
pub(crate) struct Departures(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    members: Vec<NestId>,
    last_departure: Option<Time>,
}

impl Departures {
    pub(super) fn note(&self, view: &View, now: Time) {
        let mut seen = lock(&self.0);
        let members = || view.members().iter().map(|member| member.id);
        if members().ne(seen.members.iter().copied()) {
            if seen.members.iter().any(|id| view.member(*id).is_none()) {
                seen.last_departure = Some(now);
            }
            seen.members = members().collect();
        }
    }

    pub(crate) fn last(&self) -> Option<Time> {
        lock(&self.0).last_departure
    }
}
