//! Updates the registry and the birds when this nest joins, or joins again under a new ID.

use std::time::Duration;

use crate::nest::birds::Birds;
use crate::nest::io::Io;
use crate::registry::Vector;
use crate::{NestId, NestName};

impl Birds {
    /// Requests the operations that the member `with` has. `vector` is its version vector.
    pub(crate) fn catch_up_with(&mut self, io: &mut Io, with: NestId, vector: &Vector) {
        if !self.registry.vector().covers_all(vector) {
            self.replication.request_ops(io, &self.registry, with);
        }
        self.replication.note_known(io.peers(), &self.registry, with, Some(vector));
    }

    /// `remaining_wait` says how much longer the members wait for a missing nest, if that is known.
    pub(crate) fn come_up(
        &mut self,
        io: &Io,
        remaining_wait: impl Fn(&NestName) -> Option<Duration>,
    ) {
        self.registry.add_self_to_vector();
        self.missing.note_absent(io, remaining_wait);
    }

    /// Replaces the ID of a nest that has issued no operation yet.
    pub(crate) fn rename(&mut self, id: NestId) {
        self.registry.rename(id);
    }

    /// Issues all further operations under the new `id`. Returns `false` if that ID is taken.
    pub(crate) fn renew(&mut self, io: &mut Io, id: NestId) -> bool {
        let is_free = self.registry.renew(id);
        if is_free {
            self.refuse_all_offers(io);
            self.replication.give_up_own_id(io);
        }
        is_free
    }

    /// Clears all state that depends on the view. The birds keep running.
    pub(crate) fn forget_view(&mut self, io: &mut Io) {
        self.agreement.forget_view();
        self.elsewhere.clear();
        self.instances.forget_owners();
        self.regrouping = None;
        self.moves.clear();
        self.standby.forget_lanes();
        self.replication.forget_sent();
        self.requests.forget_requests(io);
    }
}
