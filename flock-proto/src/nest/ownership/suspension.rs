//! Why an instance was told to depart. In an ordinary move it may go on answering for a while, because
//! the new owner waits for it. In all other cases it must stop taking calls at once.

use crate::nest::Nest;
use crate::nest::instances::instance::Suspension;
use crate::{BirdName, Effect, NestState};

impl Nest {
    /// Tells the driver to stop an instance and return its state. The state stays on this nest
    /// until the bird resumes here or another nest accepts it.
    pub(super) fn suspend(&mut self, name: &BirdName) {
        if let Some(fence) = self.instances.set_suspension(name, self.reason_to_suspend(name)) {
            self.io.emit(Effect::Depart { name: name.clone(), fence });
        }
    }

    /// Tells a bird in an ordinary move if that move has stopped being ordinary.
    pub(super) fn review_move(&mut self, name: &BirdName) {
        let why = self.reason_to_suspend(name);
        if why != Suspension::Move
            && let Some(fence) = self.instances.set_suspension(name, why)
        {
            self.io.emit(Effect::Hurry { name: name.clone(), fence });
        }
    }

    /// Lets the next bird of a leaving nest begin to move. If birds with long calls kept their slots,
    /// they would wait for these calls in batches, and the last would be left behind.
    pub(crate) fn on_lingers(&mut self, name: &BirdName) {
        if self.io.state() == NestState::Leaving {
            self.moves.free_slot(name);
        }
    }

    fn reason_to_suspend(&self, name: &BirdName) -> Suspension {
        let bird = self.instances.bird(name);
        let removed = bird.filter(|bird| !self.registry.is_alive(name, bird.birth));
        match removed {
            _ if self.quorum.is_stopped() => Suspension::NoQuorum,
            Some(bird) if bird.ends_here => Suspension::Stopped,
            Some(_) if self.registry.winner_birth(name).is_some() => Suspension::LostConflict,
            Some(_) => Suspension::Stopped,
            None if self.registry.is_stopping(name.hash64(), name) => Suspension::Stopped,
            None if self.io.peers().leaves_nobody() && !self.expects_host() => Suspension::LastNest,
            None if self.io.now() < self.ownership.duplicates_until => Suspension::Heal,
            None => Suspension::Move,
        }
    }

    /// Whether a nest is about to enter the hash ring. A leaving nest waits for it.
    fn expects_host(&self) -> bool {
        self.io.view().members().iter().any(|member| member.state == NestState::Joining)
    }
}
