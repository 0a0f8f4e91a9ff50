//! Configurations that test placement: nests differ in which birds they can run, or a profile
//! changes. Initially, the ring assigns name 0 to the nest with the lowest number.

use crate::config::Config;
use crate::scenes::called;

/// A flock with one bird, which only the nests in `eligible` can run.
fn bird(name: &'static str, nests: usize, up: u8, eligible: u8) -> Config {
    called(name, nests, up, 0b1).bird_on(0, eligible)
}

/// A flock without birds, in which a partition isolates nest 0. Nests 0 and 1 then each start a
/// bird of the same name. `eligible[i]` holds the nests that can run the bird started by nest `i`.
fn conflict(name: &'static str, nests: usize, eligible: [u8; 2]) -> Config {
    let flock = called(name, nests, (1 << nests) - 1, 0).cut(0b1);
    flock.start_in_cut(0, 0).on(eligible[0]).start_in_cut(0, 1).on(eligible[1])
}

pub(super) fn small() -> Vec<Config> {
    vec![
        called("delegate", 2, 0b11, 0).start(0, 0).on(0b10).prompt(),
        called("delegate-twice", 2, 0b11, 0).start(0, 0).on(0b10).start(0, 1).prompt(),
        called("delegate-stop", 2, 0b11, 0).start(0, 0).on(0b10).stop(0, 1).repeats(1).breaks(1),
        called("delegate-leave", 2, 0b11, 0).start(0, 0).on(0b10).leaves(1).told(1),
        bird("runner-restart", 2, 0b11, 0b10).stop(0, 0).start(0, 1).on(0b1).ends(1).breaks(1),
        bird("ring-restart", 2, 0b11, 0b1).stop(0, 0).start(0, 1).on(0b10).ends(1).breaks(1),
        bird("mixed-join-restart", 2, 0b10, 0b11).joins(1).stop(0, 1).start(0, 0).on(0b10).ends(1),
        bird("mixed-join-stop", 2, 0b10, 0b10).joins(1).stop(0, 1).start(0, 0).on(0b1),
        bird("unplaced", 2, 0b11, 0b10).leaves(1).told(1).breaks(1),
        bird("unplaced-stop", 2, 0b1, 0b10).joins(1).leaves(1).stop(0, 0).start(0, 0).on(0b10),
        bird("unplaced-restart", 2, 0b11, 0b10).leaves(1).stop(0, 0).start(0, 0),
        bird("mixed-cut", 2, 0b11, 0b10).cut(0b1).stop(0, 0).start(0, 0).on(0b1),
        conflict("mixed-conflict", 2, [0b1, 0b10]).told(2),
        conflict("mixed-conflict-ends", 2, [0b1, 0b10]).ends(1),
        bird("profile", 2, 0b11, 0b11).profile_changes(2).told(1).breaks(1),
        called("profiles-start", 2, 0b11, 0).start(0, 0).profile_changes(3),
        bird("profile-restart", 2, 0b11, 0b11).profile_changes(1).stop(0, 0).start(0, 1).ends(1),
        bird("mixed-profile", 2, 0b11, 0b11).profile_changes(2).stop(0, 0).start(0, 1).on(0b1),
        bird("runner-profile-restart", 2, 0b11, 0b10)
            .profile_changes(1)
            .stop(0, 1)
            .start(0, 0)
            .on(0b1),
        called("delegate-crash-3", 3, 0b111, 0).start(0, 2).on(0b110).crashes(1),
        bird("restart-3", 3, 0b111, 0b10).stop(0, 2).start(0, 1).on(0b100).stop(0, 0).ends(1),
        bird("mixed-join-3", 3, 0b101, 0b110).joins(1).told(1).ends(1),
        bird("mixed-leave-3", 3, 0b111, 0b110).leaves(1).told(1),
        bird("mixed-crash-stop-3", 3, 0b111, 0b110).crashes(1).stop(0, 2),
        bird("mixed-crash-restart-3", 3, 0b111, 0b1).crashes(1).stop(0, 2).start(0, 1).on(0b100),
    ]
}

pub(super) fn large() -> Vec<Config> {
    vec![
        bird("mixed-cut-marks", 2, 0b11, 0b10)
            .cut(0b1)
            .stop_in_cut(0, 0)
            .start_in_cut(0, 0)
            .on(0b1)
            .stop(0, 1)
            .told(1),
        conflict("mixed-conflict-stop", 2, [0b1, 0b10]).stop(0, 0),
        conflict("mixed-conflict-leave", 2, [0b1, 0b10]).leaves(1).told(1),
        called("delegate-repeat-3", 3, 0b111, 0).start(0, 2).on(0b10).stop(0, 1).repeats(2),
        called("delegate-leave-3", 3, 0b111, 0).start(0, 0).on(0b110).leaves(1),
        bird("mixed-profile-3", 3, 0b111, 0b11).profile_changes(1).stop(0, 1),
        called("delegate-profile-3", 3, 0b111, 0)
            .start(0, 0)
            .on(0b100)
            .stop(0, 1)
            .profile_changes(1),
    ]
}

pub(super) fn vast() -> Vec<Config> {
    let four = |name, up| called(name, 4, up, 0b11).bird_on(0, 0b1110).bird_on(1, 0b1001);
    let restart = |name, up| four(name, up).stop(0, 2).start(0, 3).on(0b1001);
    vec![
        bird("runner-repeat-3", 3, 0b111, 0b10).start(0, 2).on(0b10).ends(2).repeats(3),
        bird("mixed-restart-3", 3, 0b101, 0b110).joins(1).stop(0, 1).start(0, 0).on(0b1).ends(1),
        bird("profile-restart-3", 3, 0b111, 0b1).profile_changes(1).stop(0, 0).start(0, 2).on(0b10),
        bird("leave-restart-3", 3, 0b110, 0b111)
            .leaves(1)
            .joins(1)
            .stop(0, 1)
            .start(0, 2)
            .on(0b110),
        bird("profile-ends-3", 3, 0b111, 0b11)
            .profile_changes(1)
            .ends(1)
            .stop(0, 1)
            .start(0, 2)
            .on(0b100)
            .told(1),
        called("delegate-starts-3", 3, 0b111, 0)
            .start(0, 2)
            .on(0b10)
            .stop(0, 1)
            .start(0, 0)
            .on(0b100)
            .repeats(2)
            .ends(1),
        bird("unplaced-3", 3, 0b11, 0b110).leaves(1).joins(1).told(1),
        bird("mixed-misjudged-3", 3, 0b111, 0b110)
            .misjudged(1)
            .stop(0, 0)
            .start(0, 2)
            .on(0b101)
            .ends(1),
        conflict("mixed-conflict-3", 3, [0b1, 0b100]).told(1),
        conflict("conflict-ends-3", 3, [0b101, 0b10]).profile_changes(1).ends(1),
        bird("mixed-majority-3", 3, 0b111, 0b110).cut(0b10).majority(),
        conflict("majority-conflict-3", 3, [0b100, 0b10]).majority(),
        bird("majority-restart-3", 3, 0b111, 0b110)
            .cut(0b10)
            .majority()
            .stop_in_cut(0, 1)
            .start(0, 0)
            .on(0b1),
        bird("majority-ends-3", 3, 0b111, 0b110).cut(0b10).majority().ends(1).start(0, 0).on(0b1),
        restart("mixed-smooth-4", 0b1100).joins(2).leaves(2).breaks(2).told(3).ends(1),
        restart("mixed-requests-4", 0b1111)
            .start(0, 1)
            .on(0b110)
            .profile_changes(2)
            .repeats(2)
            .ends(1)
            .breaks(1),
        restart("mixed-crashes-4", 0b1101).joins(1).leaves(1).crashes(1).profile_changes(1).told(2),
        restart("mixed-majority-4", 0b1111).cut(0b10).majority().breaks(1).told(2),
        conflict("majority-conflict-4", 4, [0b1100, 0b11]).majority().stop(0, 2).profile_changes(1),
        four("mixed-cut-4", 0b1111).cut(0b11).leaves(2).breaks(1).told(4).ends(1),
        conflict("mixed-conflict-4", 4, [0b11, 0b1100])
            .stop(0, 2)
            .leaves(1)
            .breaks(1)
            .told(3)
            .ends(1),
        bird("unplaced-4", 4, 0b111, 0b1010)
            .leaves(1)
            .joins(1)
            .profile_changes(6)
            .breaks(1)
            .told(2),
    ]
}
