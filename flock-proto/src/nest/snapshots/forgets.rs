//! Repeats the `Forget` frames that a broken link may have lost.
//!
//! These frames tell a nest to drop outdated checkpoints, and aren't acknowledged. A leftover
//! checkpoint could later replace the newer state that its bird has saved when it was idle.

use std::collections::{BTreeSet, VecDeque};

use crate::nest::io::Io;
use crate::wire::{Forget, Frame};
use crate::{NestId, Time};

#[derive(Debug)]
struct Recent {
    forget: Forget,
    holders: BTreeSet<NestId>,
    until: Time,
}

/// Recently sent `Forget` frames, oldest first. Each is kept for `Config::aftermath`.
#[derive(Debug, Default)]
pub(crate) struct RecentForgets(VecDeque<Recent>);

impl RecentForgets {
    pub(super) fn add(&mut self, io: &Io, forget: Forget, holders: BTreeSet<NestId>) {
        if !holders.is_empty() {
            self.0.push_back(Recent { forget, holders, until: io.now() + io.config.aftermath });
        }
    }

    /// Repeats the frames for nest `to`. Call it when a link to that nest has opened.
    pub(crate) fn resend(&self, io: &mut Io, to: NestId) {
        for recent in self.0.iter().filter(|recent| recent.holders.contains(&to)) {
            io.send(to, &Frame::Forget(recent.forget.clone()));
        }
    }

    pub(super) fn expire(&mut self, now: Time) {
        while self.0.pop_front_if(|recent| recent.until <= now).is_some() {}
    }
}
