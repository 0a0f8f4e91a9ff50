//! Short series of actions that meet in a window which single random actions rarely hit.

use super::expected_state::Wish;
use super::guests::IDS;
use super::post::Stage;
use super::scenario_runner::ScenarioRunner;

impl ScenarioRunner<'_> {
    /// Makes all nests start and stop a few birds in quick succession, mostly while a nest joins or
    /// leaves.
    pub(super) fn contest(&mut self, user: usize) {
        let birds = [self.some_bird(), self.some_bird(), self.some_bird()];
        let (change_at, pause) = (self.rng.below(10), 10 + self.rng.below(90));
        for round in 0..8 {
            if round == change_at && !self.come_back() && self.posts[user].stage() == Stage::Up {
                self.leave(user);
            }
            for bird in &birds {
                let wish = if self.rng.one_in(2) { Wish::Start } else { Wish::Stop };
                let Some(user) = self.some_up() else { return };
                self.request_of(user, bird.clone(), wish);
            }
            let pause = self.rng.below(pause);
            self.run(pause);
        }
    }

    /// Splits the flock until each side runs its own instances. All nests then call one durable bird,
    /// up to the heal and beyond.
    pub(super) fn rivalry(&mut self) {
        let (up, diary, millis) = (self.up(), self.rng.below(IDS), 7_000 + self.rng.below(2_000));
        self.faults.split(&mut self.sim, &mut self.rng, &up, millis);
        self.run(7_000);
        for _ in 0..15 {
            self.up().into_iter().for_each(|user| self.some_errand(user, diary));
            let pause = self.rng.below(300);
            self.run(pause);
        }
    }

    /// Lets a nest join, and crashes another one while long calls hold up the moves of its birds.
    pub(super) fn crash_during_a_join(&mut self) {
        let Some(user) = self.some_up() else { return };
        (0..IDS).for_each(|id| self.hoard(user, id, 3_000));
        self.come_back();
        let pause = self.rng.below(2_000);
        self.run(pause);
        if let Some(victim) = self.some_up() {
            self.crash(victim);
        }
    }
}
