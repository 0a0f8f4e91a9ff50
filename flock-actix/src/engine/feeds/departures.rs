//! Records when a nest last disappeared from the member list. The browsers that were connected to it need time to
//! reconnect to another nest, before their users count as absent.

use std::sync::Mutex;

use flock_proto::{NestId, Time, View};

use crate::base::runtime::lock;

#[derive(Default)]
pub(crate) struct Departures(Mutex<State>);

#[derive(Default)]
struct State {
    members: Vec<NestId>,
    last_departure: Option<Time>,
}

impl Departures {
    pub(super) fn note(&self, view: &View, now: Time) {
        let mut state = lock(&self.0);
        let members = || view.members().iter().map(|member| member.id);
        if members().ne(state.members.iter().copied()) {
            if state.members.iter().any(|id| view.member(*id).is_none()) {
                state.last_departure = Some(now);
            }
            state.members = members().collect();
        }
    }

    pub(crate) fn last(&self) -> Option<Time> {
        lock(&self.0).last_departure
    }
}
