//! Which protocol features each nest supports. A nest sends its features when a link opens.
//!
//! Features have their own frame, because they can't safely be part of the gossiped metadata
//! (`Card`). Nests of the first release strip unknown fields when they forward a card. If the
//! stripped copy arrived first, the receiver would ignore the complete copy as a duplicate.

use crate::nest::Nest;
use crate::wire::{Frame, Knows};
use crate::{Features, Member, NestId};

impl Nest {
    /// Sends this nest's features to nest `to`. Sends nothing if this nest has no features.
    pub(crate) fn send_features(&mut self, to: NestId) {
        if self.config.features != Features::NONE {
            let features = self.config.features;
            self.send(to, &Frame::Knows(Knows { features }));
            self.send_profile(to);
        }
    }

    pub(crate) fn on_knows(&mut self, from: NestId, features: Features) {
        if self.connections.is_linked(from) || self.view.member(from).is_some() {
            let before = self.membership.features.insert(from, features);
            self.membership.changed |= before != Some(features);
        }
    }

    /// Forgets a nest's features. Does nothing while the nest is linked or in the view, because it
    /// might never send its features again.
    pub(crate) fn forget_features(&mut self, of: NestId) {
        if !self.connections.is_linked(of) && self.view.member(of).is_none() {
            self.membership.features.remove(&of);
            self.membership.profiles.remove(&of);
            self.membership.admitted.remove(&of);
        }
    }

    /// The features that another nest has announced.
    pub fn features_of(&self, nest: NestId) -> Features {
        self.membership.features.get(&nest).copied().unwrap_or_default()
    }

    /// The features that this nest and all of these members support.
    pub(super) fn common_features(&self, members: &[Member]) -> Features {
        let others = members.iter().filter(|member| member.id != self.id);
        let known = others.map(|m| self.features_of(m.id));
        known.fold(self.config.features, Features::common)
    }
}
