//! Registry operations that arrive after a partition, under the policy `Majority`.
//!
//! A nest that is cut off may start or stop a bird before it notices the partition. If nests
//! differ, that operation later passes the name to another nest, while the majority's instance
//! still runs. A nest lists that instance to the new owner only once it knows the operation.

use crate::config::Policy;
use crate::rules::Rule;
use crate::state::{Id, NAMES};
use crate::step::Step;

impl Step<'_> {
    pub(crate) fn minds_late_ops(&self) -> bool {
        self.config.profiles && self.config.policy == Policy::Majority
    }

    /// Makes this nest wait for `Seal` messages whose senders knew all that this nest knows now.
    pub(crate) fn require_informed_seals(&mut self, me: Id, rule: Rule) {
        if self.minds_late_ops() && self.follows(rule) {
            let gained = if self.is_uniform(me) { 0 } else { (1 << NAMES) - 1 };
            let nest = self.nest_mut(me);
            nest.must_know = nest.known;
            nest.gained |= gained;
        }
    }

    /// Whether the nest `id` lacked required operations when it sent its last `Seal` message.
    pub(crate) fn is_uninformed(&self, me: Id, id: Id) -> bool {
        let nest = self.nest(me);
        nest.seals[id].is_some_and(|kept| nest.must_know & !kept.knew != 0) && !self.is_uniform(me)
    }

    /// Whether a new `Seal` message would end the wait of the nest `to`. This stands for that
    /// nest's periodic requests.
    pub(crate) fn owes_seal(&self, me: Id, to: Id) -> bool {
        let (nest, them, pair) = (self.nest(me), self.nest(to), (me as u8, to as u8));
        self.is_uninformed(to, me)
            && nest.view == them.view
            && them.must_know & !nest.known == 0
            && self.world.is_linked(me, to)
            && !self.world.frames.iter().any(|(from, to, _)| (*from, *to) == pair)
    }
}
