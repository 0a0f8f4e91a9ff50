//! Draws the settings of a script, and how long its faults last. Each setting is drawn by itself,
//! so that all combinations occur.

use std::time::Duration;

use crate::sim::plan::{Kind, Story};
use crate::sim::script::Script;
use crate::sim::world::REQUEST_TIMEOUT;
use crate::{Config, Policy, Rng};

/// Returns a script without steps.
pub(super) fn draw(story: Story, rng: &mut Rng) -> Script {
    let Story { seed, kind, nests, names, .. } = story;
    let is_small = kind == Kind::Small;
    let smooth = match kind {
        Kind::Rough | Kind::Thawing => false,
        Kind::Smooth | Kind::Restless => true,
        Kind::Demand | Kind::Builds => rng.one_in(2),
        Kind::Small => rng.one_in(4),
    };
    let demand = kind == Kind::Demand || (is_small && rng.one_in(4));
    let policy = match rng.below(10) {
        0..=2 => Policy::Majority,
        3 => Policy::Quorum(1 + rng.below(nests.min(4).into()) as u32),
        _ => Policy::Available,
    };
    // A thawing scenario needs quick hatches and moves, or its starts would miss the merge.
    let may_be_slow = kind != Kind::Thawing;
    let is_slow = may_be_slow && rng.one_in(4);
    let mut one_in = |odds: u64, value: u64| if rng.one_in(odds) { value } else { 0 };
    Script {
        seed,
        log_len: [one_in(6, 8), one_in(5, 64)].into_iter().find(|len| *len > 0).unwrap_or(4096)
            as usize,
        retire_ms: one_in(3, 12_000),
        slow_hatches: if is_slow { 8 } else { 0 },
        failing_hatches: one_in(3, 2),
        passive: if may_be_slow { one_in(10, 1).max(one_in(10, 2)) as u32 } else { 0 },
        // Together with slow hatches, a cool-down or checkpoints can make requests time out.
        cool_ms: if may_be_slow && !is_slow { one_in(7, 2_000) } else { 0 },
        standby: if is_slow && smooth { 0 } else { one_in(3, 2) },
        pace: if may_be_slow { one_in(6, 20) as u32 } else { 0 },
        policy,
        fenced: one_in(5, 1) > 0,
        mixed: one_in(3, 1) > 0,
        demand,
        builds: false,
        names,
        smooth,
        lines: Vec::new(),
    }
}

/// Returns a time in milliseconds near one of the timeouts, or well below or above it.
pub(super) fn span(script: &Script, rng: &mut Rng) -> u32 {
    let config = Config::default();
    let declared_dead = config.swim.suspect_for + 2 * config.swim.ping_every;
    let timeouts = [
        config.retry_every,
        config.link_silence,
        config.stable_after,
        declared_dead,
        declared_dead + config.stable_after,
        REQUEST_TIMEOUT,
        declared_dead + config.take_over_after,
        declared_dead + Duration::from_millis(script.retire_ms),
        config.leave_for,
        config.aftermath,
    ];
    let timeout = rng.pick(&timeouts).copied().unwrap_or_default().as_millis() as u64;
    let ms = match rng.below(4) {
        0 => timeout / 2 + rng.below(timeout / 2),
        1 => timeout + rng.below(timeout + timeout / 2),
        _ => timeout - timeout / 10 + rng.below(timeout / 5),
    };
    ms as u32
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::sim::plan::settings::*;

    #[test]
    fn any_two_settings_occur_together() {
        let mut pairs = BTreeSet::new();
        for seed in 0..2_000 {
            let script = draw(Story::of(Kind::Small, seed), &mut Rng::new(seed));
            let settings = [
                script.policy == Policy::Majority,
                script.passive > 0,
                script.pace > 0,
                script.standby > 0,
                script.retire_ms > 0,
                script.fenced,
                script.mixed,
                script.demand,
                script.smooth,
            ];
            let on = || (0..settings.len()).filter(|at| settings[*at]);
            pairs.extend(on().flat_map(|one| on().map(move |other| (one, other))));
        }
        assert_eq!(pairs.len(), 9 * 9);
    }

    #[test]
    fn faults_last_from_less_than_a_retry_to_minutes() {
        let mut rng = Rng::new(1);
        let spans: BTreeSet<_> = (0..1_000).map(|_| span(&Script::default(), &mut rng)).collect();
        assert!(spans.first() < Some(&500) && spans.last() > Some(&120_000), "{spans:?}");
    }
}
