//! The switch for what one deploy can't cover.

use crate::base::runtime::lock;
use crate::engine::flock::Flock;

/// # Switching a feature on after its deploy
impl Flock {
    /// Returns whether all nests of the flock run this nest's build of the program. Never waits.
    ///
    /// Use it to hold back what an old nest can't read, such as a new enum variant in a reply:
    ///
    /// ```
    /// # fn plans(flock: &flock_actix::Flock) -> Vec<&'static str> {
    /// let mut plans = vec!["free", "silver"];
    /// if flock.has_one_build() {
    ///     plans.push("gold");
    /// }
    /// # plans }
    /// ```
    ///
    /// It turns `false` again when a nest of another build joins, as in a rollback or in the next deploy. So remove
    /// the switch in the next release.
    ///
    /// It is also `false` while this nest is joining or can't reach its seeds, and while it is cut off from a nest of
    /// another build. A build is an executable, so a flock of several programs needs a switch of its own.
    pub fn has_one_build(&self) -> bool {
        let builds = &self.plane().builds;
        let status = lock(&self.core().status);
        let mut cut_off = status.lost.iter().filter(|nest| !nest.has_ended);
        status.has_settled
            && status.unreached_seeds.is_empty()
            && !builds.are_mixed()
            && !cut_off.any(|nest| builds.was_other(&nest.name))
    }
}
