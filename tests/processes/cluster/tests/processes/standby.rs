//! Tests that acknowledged state survives `kill -9`. The birds copy their state to another nest
//! before they reply.

use std::collections::BTreeMap;
use std::time::Duration;

use flock_tests::Nests;
use flock_tests::protocol::{Command, Kept};
use harness::Core;

use crate::NEST;

fn add_up(all: &mut BTreeMap<String, Kept>, round: BTreeMap<String, Kept>) {
    for (name, kept) in round {
        all.entry(name).or_default().add(kept);
    }
}

#[test]
fn calls_acknowledged_after_a_checkpoint_survive_kill_9_and_count_once() {
    let _core = Core::take();
    let names: Vec<String> = (0..40).map(|n| format!("keeper-{n}")).collect();
    let keep = |span| Command::Keep { names: names.clone(), span };
    let mut nests = Nests::of(NEST, 3);
    let mut all = BTreeMap::new();
    add_up(&mut all, nests.nest("nest-0").ask(keep(Duration::ZERO)));
    assert!(all.values().all(|kept| kept.told == 1), "{all:?}");
    let told = |all: &BTreeMap<String, Kept>| all.values().map(|kept| kept.told).sum::<u64>();
    // Each round has two answers from each bird, so a slow machine only needs more rounds.
    for (round, victim) in ["nest-2", "nest-1"].into_iter().cycle().take(15).enumerate() {
        if round >= 3 && told(&all) > 1000 {
            break;
        }
        let load = nests.nest("nest-0").begin(keep(Duration::from_secs(1)));
        nests.kill(victim);
        add_up(&mut all, load.wait());
        nests.agree();
        // Call each bird once more to get its count.
        add_up(&mut all, nests.nest("nest-0").ask(keep(Duration::ZERO)));
        let unsound = all.iter().find(|(_, kept)| !kept.is_sound());
        assert!(unsound.is_none(), "{unsound:?}");
        nests.join(victim);
        nests.agree();
    }
    println!("{} calls were acknowledged", told(&all));
    assert!(told(&all) > 1000);
}
