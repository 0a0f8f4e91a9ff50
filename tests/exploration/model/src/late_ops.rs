//! Registry operations that arrive after a partition, under the policy `Majority`.
//!
//! An isolated nest may start or stop a bird before it notices the partition. Its registry
//! operation reaches the majority side late. If nests differ in which birds they can run, that
//! operation can change the name's owner.
//!
//! Meanwhile, a nest on the majority side may run an instance of the bird. Until that nest receives
//! the late operation, it doesn't report the instance to the new owner.

use crate::config::Policy;
use crate::rules::Rule;
use crate::state::{Id, NAMES};
use crate::step::Step;

impl Step<'_> {
    pub(crate) fn minds_late_ops(&self) -> bool {
        self.config.policy == Policy::Majority
    }

    /// Makes this nest reject view confirmations from members that are behind. From now on, a
    /// confirmation counts only if its sender had every registry operation that this nest has now.
    pub(crate) fn require_informed_seals(&mut self, me: Id, rule: Rule) {
        if self.minds_late_ops() && self.follows(rule) {
            let gained = if self.is_uniform(me) { 0 } else { (1 << NAMES) - 1 };
            let nest = self.nest_mut(me);
            nest.must_know = nest.known;
            nest.gained |= gained;
        }
    }

    /// Whether the nest `id` was missing any of the operations in `must_know` when it last
    /// confirmed the view.
    pub(crate) fn is_uninformed(&self, me: Id, id: Id) -> bool {
        let nest = self.nest(me);
        nest.seals[id].is_some_and(|kept| nest.must_know & !kept.knew != 0) && !self.is_uniform(me)
    }

    /// Whether `me` should send `to` a newer `Seal` message: `to` is waiting for one, and `me` now
    /// has the required operations. A real nest would request that message periodically.
    pub(crate) fn owes_seal(&self, me: Id, to: Id) -> bool {
        let (nest, them, pair) = (self.nest(me), self.nest(to), (me as u8, to as u8));
        self.is_uninformed(to, me)
            && nest.view == them.view
            && them.must_know & !nest.known == 0
            && self.world.is_linked(me, to)
            && !self.world.frames.iter().any(|(from, to, _)| (*from, *to) == pair)
    }
}
