//! Birds that ring by a cron schedule, and sleep in between. Each time must fire once (invariant I31).

use std::ops::Range;
use std::time::{Duration, SystemTime};

use flock_actix::birds::Clock;
use flock_actix::reminders::{Cron, Reminder};
use flock_actix::{Flock, Hatch, MethodError, Stored, species};
use serde::{Deserialize, Serialize};

use crate::scenario_runner::{ScenarioRunner, system_time};

const BELLS: u64 = 2;

/// The time between two rings, in milliseconds. The schedule fires at each even second.
pub(super) const PERIOD: u64 = 2_000;

/// Both times are in milliseconds since the start of the scenario, by the nest's clock.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Ring {
    pub(super) due: u64,
    at: u64,
}

#[derive(Hatch)]
pub(super) struct Bell {
    rings: Stored<Vec<Ring>>,
    clock: Clock,
}

#[species("bell", id = u64)]
impl Bell {
    fn wind(&mut self) -> Result<(), MethodError> {
        Ok(self.rings.remind("ring", Cron::new("*/2 * * * * *", "UTC")?)?)
    }

    fn ring(&mut self, reminder: Reminder) {
        self.rings.write().push(Ring { due: millis(reminder.due), at: millis(self.clock.now()) });
    }
}

fn millis(time: SystemTime) -> u64 {
    time.duration_since(system_time(0)).unwrap_or(Duration::ZERO).as_millis() as u64
}

/// Gives each bell its schedule. No client calls a bell after that.
pub(super) fn wind(world: &mut ScenarioRunner<'_>) -> Option<()> {
    world.ask_until_ok("L4", async |nest| {
        for id in 0..BELLS {
            nest.by_id::<Bell>(id)?.wind().await??;
        }
        Ok(())
    })
}

/// Reads the rings of each bell, without waking it.
pub(super) async fn stored(nest: &Flock) -> anyhow::Result<Vec<Vec<Ring>>> {
    let mut all = Vec::new();
    for id in 0..BELLS {
        all.push(nest.stored_state(&nest.by_id::<Bell>(id)?).await?.unwrap_or_default());
    }
    Ok(all)
}

/// Outside the `calm` times, a fault may make a bell miss some times.
pub(super) fn check(rings: &[Ring], calm: &[Range<u64>]) -> Result<(), String> {
    if let Some(ring) = rings.iter().find(|ring| ring.due % PERIOD != 0 || ring.at < ring.due) {
        return Err(format!("{ring:?} is early, or isn't in the schedule"));
    }
    if let Some(pair) = rings.windows(2).find(|pair| pair[0].due >= pair[1].due) {
        return Err(format!("a time has fired again: {pair:?}"));
    }
    let mut times = calm.iter().flat_map(|period| {
        (period.start.next_multiple_of(PERIOD)..period.end).step_by(PERIOD as usize)
    });
    match times.find(|time| rings.iter().all(|ring| ring.due != *time)) {
        Some(time) => Err(format!("the time {time} ms hasn't fired, although all was calm")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use crate::work::bells::*;

    #[test]
    fn a_time_fires_once_and_not_early_and_only_a_fault_excuses_a_gap() {
        let is_right = |times: &[(u64, u64)]| {
            let rings: Vec<_> = times.iter().map(|&(due, at)| Ring { due, at }).collect();
            check(&rings, &[0..1_000, 5_000..7_000]).is_ok()
        };
        assert!(is_right(&[(0, 5), (6_000, 6_100)]));
        assert!(!is_right(&[(0, 5), (4_000, 4_100)]));
        assert!(!is_right(&[(0, 5), (6_000, 5_999)]));
        assert!(!is_right(&[(0, 5), (1_000, 1_005), (6_000, 6_100)]));
        assert!(!is_right(&[(0, 5), (0, 9), (6_000, 6_100)]));
    }
}
