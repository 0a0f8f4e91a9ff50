//! What the other nests report when a nest leaves.

use std::time::Duration;

use flock_proto::sim::World;
use flock_proto::{Config, Event, Input};

use crate::common::{SECOND, flock, flock_on, names};
use crate::direct::Direct;
use crate::seeds::seeded;

#[test]
fn a_nest_has_left_even_if_gossip_overtakes_its_goodbye() {
    let mut flock = Direct::of(3);
    let req = flock.req();
    flock.feed(2, Input::Leave { req });
    while !flock.answers.contains_key(&(2, req)) {
        assert!(flock.bring_one(), "the nest leaves without waiting");
    }
    // Hold back nest 2's last frames to nest 0. Nest 0 then first hears from nest 1 that nest 2 has
    // left.
    let (late, others) = flock.wire.drain(..).partition(|(from, to, _)| (*from, *to) == (2, 0));
    flock.wire = others;
    flock.pass(Duration::from_secs(1));
    assert_eq!(flock.nest(0).view().members().len(), 2);
    flock.wire = late;
    flock.pass(Duration::from_secs(1));
    assert!(
        matches!(flock.gone[..], [(1, Event::NestLeft(_)), (0, Event::NestLeft(_))]),
        "{:?}",
        flock.gone
    );
}

seeded!(
    #[test]
    #[seeds(1..=20, few = 2)]
    fn a_nest_has_left_even_for_a_peer_that_has_no_link_to_it(seed: u64) {
        let mut world = flock(seed, 4, &names(10));
        world.cut_pair(0, 3);
        world.run(Duration::from_secs(6));
        world.leave(3);
        world.run(Duration::from_secs(10));
        assert!(world.nest(3).is_none() && !world.events.contains_key("down"), "seed {seed}");
    }
);

seeded!(
    #[test]
    #[seeds(1..=20, few = 2)]
    fn a_nest_has_left_even_if_it_is_pruned_before_its_last_card_is_passed_on(seed: u64) {
        let config = Config { pass_cards_after: SECOND / 2, ..Config::default() };
        let mut world = flock_on(World::with(seed, config), 3, &[]);
        world.cut_pair(0, 2);
        world.run(6 * SECOND + SECOND / 20 * (seed % 21) as u32);
        world.leave(2);
        world.run(10 * SECOND);
        assert!(world.nest(2).is_none() && world.downs.is_empty(), "seed {seed}");
    }
);
