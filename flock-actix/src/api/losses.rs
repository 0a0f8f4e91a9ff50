//! Watching a bird for the events by which it loses its state.

use flock_proto::{BirdName, NameError};

use crate::cluster::control::loss_watches::LossWatches;
use crate::cluster::control::losses::Losses;
use crate::engine::flock::Flock;

/// # Noticing that a bird has lost its state
impl Flock {
    /// Returns a stream with an item whenever the bird of this name may have lost its state, on any nest.
    ///
    /// Use it to keep a registration with the bird alive: create the stream, register, and register again at each item.
    /// Registering twice must be harmless. For an actor that registers its `Recipient`,
    /// [`register`](crate::recipient::register) does all this.
    ///
    /// ```
    /// # use actix::prelude::*;
    /// # use flock_actix::{Flock, in_memory::Loss};
    /// # struct Session { flock: Flock }
    /// # impl Session { fn register(&self) {} }
    /// impl Actor for Session {
    ///     type Context = Context<Self>;
    ///
    ///     fn started(&mut self, ctx: &mut Context<Self>) {
    ///         ctx.add_stream(self.flock.losses("lobby").expect("a valid name"));
    ///         self.register();
    ///     }
    /// }
    ///
    /// impl StreamHandler<Loss> for Session {
    ///     fn handle(&mut self, _: Loss, _: &mut Context<Self>) {
    ///         self.register();
    ///     }
    /// }
    /// ```
    ///
    /// - Every loss is followed by an item. Losses in quick succession may share one, and a heal may cause several. A
    ///   move that keeps the state causes none.
    /// - The bird needn't exist yet. The stream neither wakes it nor keeps it awake, and ends only when this
    ///   nest shuts down. It can miss a bird that starts and is gone before this nest has heard of it.
    /// - [`Loss::Unknown`](crate::in_memory::Loss::Unknown) comes every 15 s while no nest confirms the state, for
    ///   example because the bird can't hatch. It also replaces the oldest of more than 16 unread items.
    /// - For a durable bird, the items are about the fields that aren't stored.
    ///
    /// All streams of one name on a nest share one call to the bird's nest, which is repeated every 4 s.
    ///
    /// # Errors
    /// The text isn't a valid name.
    pub fn losses(&self, name: &str) -> Result<Losses, NameError> {
        let name = BirdName::new(name)?;
        Ok(LossWatches::subscribe(&self.parts().core, self.plane(), name))
    }
}
