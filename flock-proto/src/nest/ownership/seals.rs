//! Sends and receives seals with the birds that they list, and checks the names that an agreement
//! releases. `agreement/seals.rs` explains seals.

use crate::nest::Nest;
use crate::nest::agreement::seals::Confirmation;
use crate::wire::Ready;
use crate::{NestId, NestState};

impl Nest {
    pub(crate) fn send_seal_and(&mut self, to: NestId, wanted: bool) {
        if to == self.io.id() || self.io.state() == NestState::Joining {
            return;
        }
        self.reminders.send_reminders_digest(&mut self.io, to, true);
        self.agreement.write_seal(
            &mut self.io,
            &self.registry,
            to,
            wanted,
            self.instances.listing_for(to),
        );
    }

    pub(crate) fn on_confirmation(&mut self, from: NestId, confirmation: Confirmation) {
        let Confirmation { mut listing, after, wants_reply } = confirmation;
        // If nests have different species or labels, also keep birds that this nest doesn't own. A
        // registry record still in transit may make this nest their owner.
        let may_own = !self.io.view().is_uniform();
        listing.retain(|entry| {
            (may_own || self.owns_name(&entry.name))
                && !self.instances.was_accepted(&entry.name, from, entry.fence)
        });
        self.dirty.extend(listing.iter().map(|entry| entry.name.clone()));
        self.elsewhere.replace_listing(from, listing, after.unwrap_or(0));
        self.finish_early_ends();
        if after.is_some() {
            self.replication.request_ops(&mut self.io, &self.registry, from);
        }
        if wants_reply {
            self.send_seal(from);
        }
    }

    pub(crate) fn send_seal(&mut self, to: NestId) {
        let wanted = self.agreement.is_seal_wanted(&self.registry, &self.replication, to);
        self.send_seal_and(to, wanted);
    }

    /// Resends this nest's `Seal` message to each member that hasn't confirmed the view, and asks
    /// for a reply. That recovers from the loss of either nest's message.
    pub(crate) fn ask_missing_seals(&mut self) {
        for id in self.agreement.lacking_seals(self.io.peers(), &self.registry, &self.replication) {
            self.send_seal(id);
        }
    }

    /// Sends the scheduled `Seal` messages. Each gives a peer an updated list of the birds that it
    /// must take over.
    pub(crate) fn send_outdated_seals(&mut self) {
        while let Some(to) = self.agreement.next_outdated() {
            self.send_seal(to);
        }
    }

    /// Discards the view confirmation of nest `from`, and requests a new one. Called when that nest
    /// refuses a hand-over, because the refusal shows that the two nests have different views.
    pub(super) fn void_seal(&mut self, from: NestId) {
        if self.agreement.discard_seal(from) {
            self.send_seal(from);
        }
    }

    pub(crate) fn on_ready(&mut self, from: NestId, ready: Ready) {
        if self.agreement.accept_ready(self.io.view(), from, &ready) {
            self.dirty.extend(self.instances.away(from).cloned());
        }
    }
}
