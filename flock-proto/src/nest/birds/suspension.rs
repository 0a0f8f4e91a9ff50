//! Why an instance was told to depart. In an ordinary move it may go on answering for a while,
//! because the new owner waits for it. In all other cases it must stop taking calls at once.
//! `Instances::suspended` holds the birds that have departed.

use crate::nest::birds::Birds;
use crate::nest::birds::passes::Table;
use crate::nest::instances::instance::Suspension;
use crate::nest::io::Io;
use crate::{BirdName, Effect, Fence, NestState};

impl Birds {
    /// Tells the driver to stop an instance and return its state. The state stays on this nest
    /// until the bird resumes here or another nest accepts it.
    pub(super) fn suspend(&mut self, io: &mut Io, name: &BirdName) {
        // The instance must learn of a possible rival before it hands its state over.
        if self.passes.is_visiting(Table::Fences) {
            self.fences.renew(io, &mut self.instances, name, Fence(0));
        }
        if let Some(fence) = self.instances.set_suspension(name, self.reason_to_suspend(io, name)) {
            io.emit(Effect::Depart { name: name.clone(), fence });
        }
    }

    /// Makes a departing bird stop taking calls at once, if its reason to depart is no longer an
    /// ordinary move.
    pub(super) fn review_move(&mut self, io: &mut Io, name: &BirdName) {
        let why = self.reason_to_suspend(io, name);
        if why != Suspension::Move
            && let Some(fence) = self.instances.set_suspension(name, why)
        {
            io.emit(Effect::Hurry { name: name.clone(), fence });
        }
    }

    /// Lets the next bird of a leaving nest begin to move. Birds with long calls give up their
    /// slots in the limit on concurrent moves. Otherwise each batch of birds would wait for its
    /// calls in sequence, and the last birds would miss the deadline for leaving.
    pub(crate) fn on_slow_to_depart(&mut self, io: &Io, name: &BirdName) {
        if io.state() == NestState::Leaving {
            self.moves.free_slot(name);
        }
    }

    fn reason_to_suspend(&self, io: &Io, name: &BirdName) -> Suspension {
        let bird = self.instances.bird(name);
        let removed = bird.filter(|bird| !self.registry.is_alive(name, bird.birth));
        match removed {
            _ if self.quorum.is_stopped() => Suspension::NoQuorum,
            Some(bird) if bird.has_ended_for_good => Suspension::Stopped,
            Some(_) if self.registry.registration(name).is_some() => Suspension::LostConflict,
            Some(_) => Suspension::Stopped,
            None if self.registry.is_stopping(name.hash64(), name) => Suspension::Stopped,
            None if io.peers().leaves_without_successor() && !Self::expects_host(io) => {
                Suspension::LastNest
            }
            None if io.now() < self.duplicates_until => Suspension::Heal,
            None => Suspension::Move,
        }
    }

    /// Whether a nest is about to enter the hash ring. A leaving nest waits for it.
    fn expects_host(io: &Io) -> bool {
        io.view().members().iter().any(|member| member.state == NestState::Joining)
    }
}
