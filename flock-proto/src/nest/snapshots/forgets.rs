//! Repeats the `Forget` frames that a broken link may have lost.
//!
//! These frames tell a nest to drop outdated checkpoints, and aren't acknowledged. A leftover
//! checkpoint could later replace the newer state that its bird has saved when it was idle.

use std::collections::{BTreeSet, VecDeque};

use crate::nest::io::Io;
use crate::wire::{Forget, Frame};
use crate::{NestId, NestName, Time};

#[derive(Debug)]
struct Recent {
    forget: Forget,
    /// These are names, because a nest keeps its checkpoints if it joins again under a new ID.
    holders: Vec<NestName>,
    until: Time,
}

/// Recently sent `Forget` frames, oldest first.
#[derive(Debug, Default)]
pub(crate) struct RecentForgets {
    /// Each is kept for `Config::aftermath`.
    recent: VecDeque<Recent>,
    /// The frames whose holders were unreachable after that time. Each is kept for a further
    /// `Config::retire_after`.
    undelivered: VecDeque<Recent>,
}

impl RecentForgets {
    pub(super) fn add(&mut self, io: &Io, forget: Forget, holders: &BTreeSet<NestId>) {
        let holders: Vec<_> = holders.iter().filter_map(|id| io.peers().nest_name(*id)).collect();
        if !holders.is_empty() {
            let until = io.now() + io.config.aftermath;
            self.recent.push_back(Recent { forget, holders, until });
        }
    }

    /// Repeats the frames for nest `to`. Call it when a link to that nest has opened.
    pub(crate) fn resend(&self, io: &mut Io, to: NestId) {
        let Some(name) = io.peers().links.get(&to).map(|link| link.peer.name.clone()) else {
            return;
        };
        let all = self.undelivered.iter().chain(&self.recent);
        for recent in all.filter(|recent| recent.holders.contains(&name)) {
            io.send(to, &Frame::Forget(recent.forget.clone()));
        }
    }

    pub(super) fn expire(&mut self, io: &Io) {
        let is_over = |recent: &mut Recent| recent.until <= io.now();
        let may_return = |name: &NestName| {
            let card = io.peers().roster.named(name);
            card.is_some_and(|card| !card.left && io.view().member(card.id).is_none())
        };
        while self.undelivered.pop_front_if(is_over).is_some() {}
        while let Some(mut recent) = self.recent.pop_front_if(is_over) {
            recent.holders.retain(may_return);
            if !recent.holders.is_empty() {
                recent.until = io.now() + io.config.retire_after;
                self.undelivered.push_back(recent);
            }
        }
    }
}
