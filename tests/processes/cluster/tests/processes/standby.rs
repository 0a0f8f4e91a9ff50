//! Tests that acknowledged state survives `kill -9`. The birds copy their state to another nest
//! before they reply.

use std::collections::BTreeMap;
use std::time::Duration;

use flock_tests::Nests;
use flock_tests::protocol::{Command, Kept};

use crate::NEST;

fn add_up(all: &mut BTreeMap<String, Kept>, round: BTreeMap<String, Kept>) {
    for (name, kept) in round {
        all.entry(name).or_default().add(kept);
    }
}

#[test]
fn calls_acknowledged_after_a_checkpoint_survive_kill_9_and_count_once() {
    let names: Vec<String> = (0..40).map(|n| format!("keeper-{n}")).collect();
    let keep = |span| Command::Keep { names: names.clone(), span };
    let mut nests = Nests::of(NEST, 3);
    let mut all = BTreeMap::new();
    add_up(&mut all, nests.nest("nest-0").ask(keep(Duration::ZERO)));
    assert!(all.values().all(|kept| kept.told == 1), "{all:?}");
    for victim in ["nest-2", "nest-1", "nest-2"] {
        let load = nests.nest("nest-0").begin(keep(Duration::from_secs(3)));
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
    let told: u64 = all.values().map(|kept| kept.told).sum();
    println!("{told} calls were acknowledged");
    assert!(told > 1000, "{told}");
}
