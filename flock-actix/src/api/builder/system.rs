//! The actix `System` that birds see.

use actix::System;

use crate::api::builder::Builder;

/// # The actix `System`
impl Builder {
    /// Makes this the `System::current()` of the nest's birds, so that they share its `SystemService`s with
    /// the program. actix-broker needs that. By default, the birds of a nest have a `System` of their own, and
    /// so a second instance of each service.
    ///
    /// ```
    /// # #[actix::main]
    /// # async fn main() -> anyhow::Result<()> {
    /// let flock = flock_actix::Flock::builder("chat").system(actix::System::current()).local().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// - A service still exists once in each process. To reach all nests, use a bird.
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
