//! The actix `System` that birds see.

use actix::System;

use crate::api::builder::Builder;

/// # The actix `System`
impl Builder {
    /// Makes this the `System::current()` of the nest's birds, so that they share its `SystemService`s.
    /// The default is the `System` in which the builder was made. Without one, and in a `TestFlock`, the
    /// birds of each nest have their own.
    ///
    /// - A service exists once in each process. To reach all nests, use a bird.
    /// - Birds stay on the nest's threads, so they share no `ArbiterService` with the program.
    /// - Stopping the `System`, even from a bird, doesn't end the nest, which can still
    ///   [leave](crate::Flock::leave). A leave doesn't stop the `System`, or an `Arbiter` that a bird has started.
    /// - `#[tokio::main]` has no `System`. Run one on another thread, and pass that.
    /// - The nests of a `TestFlock` that get the same `System` share its services, unlike real processes.
    ///   Simulated nests always use the `System` of their one thread.
    /// - [Jobs](crate::jobs) have no `System`.
    pub fn system(mut self, system: System) -> Self {
        self.system = Some(system);
        self
    }
}
