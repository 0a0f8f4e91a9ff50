//! If a flock mixes releases, its nests use only the protocol features that every nest supports.

use std::time::Duration;

use crate::direct::Direct;
use flock_proto::Features;

/// A feature of a later release, which this release doesn't know.
fn later() -> Features {
    rmp_serde::from_slice(&[1 << 6]).expect("a valid set of features")
}

/// A feature that this release knows, and one of a later release.
fn both() -> Features {
    Features::PAYLOADS_2.and(later())
}

fn flock(features: &[Features]) -> Direct {
    let mut all = Direct::none();
    for &of in features {
        all.add(Duration::ZERO, |_, config| config.features = of);
    }
    all.come_up();
    all.pass(Duration::from_secs(1));
    all
}

fn common(all: &Direct, nests: usize) -> Vec<Features> {
    (0..nests).map(|at| all.nest(at).view().features()).collect()
}

#[test]
fn a_view_has_the_features_that_all_members_support() {
    assert_eq!(common(&flock(&[both(), both(), both()]), 3), [both(); 3]);
    let mixed = flock(&[both(), later(), both()]);
    assert_eq!(common(&mixed, 3), [later(); 3]);
}

#[test]
fn a_nest_of_the_first_release_disables_all_features_while_it_is_a_member() {
    let mut all = flock(&[both(), both()]);
    let old = all.add(Duration::ZERO, |_, config| config.features = Features::NONE);
    all.come_up();
    assert_eq!(common(&all, 3), [Features::NONE; 3]);
    all.kill(old);
    all.pass(Duration::from_secs(10));
    assert_eq!(common(&all, 2), [both(); 2]);
}

#[test]
fn a_nest_that_joins_with_the_same_features_never_disables_them() {
    let mut all = flock(&[both(), both()]);
    let new = all.add(Duration::ZERO, |_, config| config.features = both());
    let is_up =
        |all: &Direct| common(all, 3) == [both(); 3] && all.nest(new).view().members().len() == 3;
    for _ in 0..10_000 {
        while all.bring_one() {
            assert_eq!(common(&all, 2), [both(); 2]);
        }
        if is_up(&all) {
            return;
        }
        all.pass(Duration::from_millis(1));
    }
    panic!("the nest never came up");
}
