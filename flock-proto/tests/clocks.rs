//! Tests in which a system clock jumps while its nest runs, or a machine is suspended.

use std::time::Duration;

use flock_proto::sim::World;
use flock_proto::{BirdName, Config, Fence, Hlc, Input};

use crate::common::{flock_on, names, none_runs_twice};
use crate::direct::Direct;
use crate::seeds::seeded;

const HOUR: Duration = Duration::from_secs(3600);
const HOUR_MICROS: i64 = 3_600_000_000;

/// Starts a bird on this nest and returns its fencing token.
fn fence_on(flock: &mut Direct, at: usize, name: &str) -> Fence {
    let name: BirdName = flock.names_of(at, name, 1).remove(0);
    let mut start = flock.start(&name, 1);
    if let Input::Start { deadline, .. } = &mut start {
        // Extend the deadline, because the nest checks it against its own clock. That clock may be
        // up to an hour ahead of the test's clock.
        *deadline += HOUR;
    }
    flock.feed(at, start);
    flock.pass(Duration::from_millis(100));
    let fence = flock.hatching.iter().find(|(on, bird, _)| (*on, bird) == (at, &name));
    fence.expect("the bird hatches on its owner").2
}

/// Returns how far a fencing token's timestamp is ahead of the test's clock, in microseconds.
fn ahead(flock: &Direct, fence: Fence) -> i64 {
    Hlc(fence.0).time().ahead_of(flock.now)
}

#[test]
fn a_wrong_date_on_one_machine_is_reported_once_and_not_used_in_fences() {
    for wrong in [HOUR_MICROS, -HOUR_MICROS] {
        let mut flock = Direct::of(3);
        flock.feed(2, Input::SystemClock { ahead: wrong });
        flock.pass(Duration::from_secs(30));
        assert_eq!(flock.clocks.get(&2), Some(&(0, None)), "the nest keeps the others' time");
        let fence = fence_on(&mut flock, 2, "robin");
        assert!(ahead(&flock, fence).abs() < 1_000_000);
        let name = flock.nest(2).view().member(flock.nest(2).id()).expect("itself").name.clone();
        assert_eq!(flock.skews, [(2, name, wrong / 1000)]);
    }
}

#[test]
fn a_corrected_clock_is_followed_once_a_peer_confirms_it() {
    let mut flock = Direct::of(1);
    flock.feed(0, Input::SystemClock { ahead: HOUR_MICROS });
    flock.pass(Duration::from_secs(5));
    assert_eq!(
        flock.clocks.get(&0),
        Some(&(0, Some(HOUR_MICROS))),
        "the system clock may be right"
    );
    let fence = fence_on(&mut flock, 0, "robin");
    assert!(ahead(&flock, fence) < 1_000_000, "no peer has confirmed the system clock");
    flock.add(HOUR, |_, _| {});
    flock.pass(Duration::from_secs(5));
    assert_eq!(flock.clocks.get(&0), Some(&(HOUR_MICROS, None)));
    let later = fence_on(&mut flock, 0, "wren");
    assert!(later > fence && (ahead(&flock, later) - HOUR_MICROS).abs() < 1_000_000);
    assert_eq!(flock.skews, []);
}

#[test]
fn a_joining_nest_confirms_a_clock_that_was_corrected_on_all_machines() {
    let mut flock = Direct::of(3);
    for at in 0..3 {
        flock.feed(at, Input::SystemClock { ahead: HOUR_MICROS });
    }
    flock.pass(Duration::from_secs(10));
    let may_be_right = (0, Some(HOUR_MICROS));
    assert!(flock.clocks.values().eq([&may_be_right; 3]), "{:?}", flock.clocks);
    flock.add(HOUR, |_, _| {});
    flock.pass(Duration::from_secs(5));
    assert!(flock.clocks.values().eq([&(HOUR_MICROS, None); 3]), "{:?}", flock.clocks);
    assert_eq!(flock.skews, []);
}

#[test]
fn fences_grow_even_if_the_clock_is_set_back() {
    let mut flock = Direct::none();
    flock.add(HOUR, |_, _| {});
    flock.come_up();
    let before = fence_on(&mut flock, 0, "robin");
    flock.feed(0, Input::SystemClock { ahead: -HOUR_MICROS });
    flock.add(Duration::ZERO, |_, _| {});
    flock.pass(Duration::from_secs(10));
    assert_eq!(
        flock.clocks.get(&0),
        Some(&(-HOUR_MICROS, None)),
        "handshakes use the corrected time"
    );
    assert!(fence_on(&mut flock, 0, "wren") > before);
}

/// Nest 1 must be able to set its clock back after nest 0 has done so. Nest 0 still sends
/// timestamps with the old time, because timestamps never decrease.
#[test]
fn clocks_are_set_back_on_one_nest_after_the_other() {
    let mut flock = Direct::none();
    flock.add(HOUR, |_, _| {});
    flock.add(HOUR, |_, _| {});
    flock.come_up();
    let corrected = (-HOUR_MICROS, None);
    flock.muted.insert(1);
    flock.feed(0, Input::SystemClock { ahead: -HOUR_MICROS });
    flock.pass(Duration::from_secs(3));
    flock.add(Duration::ZERO, |_, _| {});
    flock.pass(Duration::from_millis(500));
    assert_eq!(flock.clocks.get(&0), Some(&corrected));
    flock.muted.clear();
    flock.pass(Duration::from_secs(5));
    flock.feed(1, Input::SystemClock { ahead: -HOUR_MICROS });
    flock.pass(Duration::from_secs(5));
    assert_eq!(flock.clocks.get(&1), Some(&corrected));
}

seeded!(
    /// While a virtual machine is suspended, none of its clocks advances. The clocks are corrected when
    /// the machine continues.
    #[test]
    #[seeds(1..=3, few = 1)]
    fn a_nest_rejoins_within_seconds_after_its_machine_slept(seed: u64) {
        let birds = names(40);
        // In the last case, the machine sleeps longer than `retire_after`, so the other nests
        // garbage-collect its nest's incarnation.
        for (slept, retire_after) in [(14, 3600), (60, 3600), (60, 30)] {
            let retire_after = Duration::from_secs(retire_after);
            let config = Config { retire_after, ..Config::default() };
            let mut world = flock_on(World::with(seed, config), 3, &birds);
            let slept = Duration::from_secs(slept);
            world.sleep(2, slept);
            world.run(slept);
            let is_one_flock = |world: &World| {
                let views =
                    [0, 1, 2].map(|at| world.nest(at).map(|nest| nest.view().fingerprint()));
                let members = world.nest(2).map(|nest| nest.view().members().len());
                members == Some(3) && views == [views[0]; 3] && none_runs_twice(world)
            };
            let woken = world.elapsed();
            let found = world.run_until(Duration::from_secs(10), is_one_flock);
            assert!(found, "seed {seed}: the nest isn't back after {:?}", world.elapsed() - woken);
            world.run_until_converged(Duration::from_secs(1));
            assert_eq!(world.broken(), None, "seed {seed}");
        }
    }
);
