//! Registry operations that arrive after a partition, under the policy `Majority`.
//!
//! An isolated nest may start or stop a bird before it notices the partition. Its registry
//! operation reaches the majority side late. If nests differ in which birds they can run, that
//! operation can change the name's owner.
//!
//! Meanwhile, a nest on the majority side may run an instance of the bird. That nest reports the
//! instance to the new owner only after it has received the late operation.

use crate::config::Policy;
use crate::rules::Rule;
use crate::state::{Id, NAMES};
use crate::step::Step;

impl Step<'_> {
    pub(crate) fn minds_late_ops(&self) -> bool {
        self.config.profiles && self.config.policy == Policy::Majority
    }

    /// From now on, a member's confirmation of the view counts only if the member had all the
    /// registry operations that this nest currently has.
    pub(crate) fn require_informed_seals(&mut self, me: Id, rule: Rule) {
        if self.minds_late_ops() && self.follows(rule) {
            let gained = if self.is_uniform(me) { 0 } else { (1 << NAMES) - 1 };
            let nest = self.nest_mut(me);
            nest.must_know = nest.known;
            nest.gained |= gained;
        }
    }

    /// Whether the nest `id` lacked operations in `must_know` when it last confirmed the view.
    pub(crate) fn is_uninformed(&self, me: Id, id: Id) -> bool {
        let nest = self.nest(me);
        nest.seals[id].is_some_and(|kept| nest.must_know & !kept.knew != 0) && !self.is_uniform(me)
    }

    /// Whether the nest `to` waits for a newer `Seal` message that `me` can now send. A real nest
    /// would request that message periodically.
    pub(crate) fn owes_seal(&self, me: Id, to: Id) -> bool {
        let (nest, them, pair) = (self.nest(me), self.nest(to), (me as u8, to as u8));
        self.is_uninformed(to, me)
            && nest.view == them.view
            && them.must_know & !nest.known == 0
            && self.world.is_linked(me, to)
            && !self.world.frames.iter().any(|(from, to, _)| (*from, *to) == pair)
    }
}
