//! Name types, numeric types (ids, fencing tokens, timestamps), and structs with public fields.

use flock_actix::{
    BirdInfo, BirdName, Counters, Departure, Dot, Fence, Hlc, Moves, NameError, NestInfo, NestName,
    NestState, Plan, Share, SpeciesId, Whereabouts,
};

use crate::is;

fn names() {
    let _: fn(&str) -> Result<BirdName, NameError> = BirdName::new;
    let _: fn(&BirdName) -> &str = BirdName::as_str;
    let _: fn(&BirdName) -> u64 = BirdName::hash64;
    let _: fn(&str) -> Result<NestName, NameError> = NestName::new;
    let _: fn(&NestName) -> &str = NestName::as_str;
    let _: fn(&NestName) -> u64 = NestName::hash64;
}

/// Users can construct these types and destructure them without `..`, so adding a field is a
/// breaking change.
fn numbers(Dot { origin, seq }: Dot) {
    let _ = Dot { origin, seq: is::<u64>(seq) };
    let _: u64 = origin.0;
    const SPECIES: SpeciesId = SpeciesId::of("counter");
    let SpeciesId(id) = SPECIES;
    let Fence(fence) = Fence(is::<u64>(id));
    let Hlc(stamp) = Hlc(is::<u64>(fence));
    const EPOCH: Hlc = Hlc::at(Hlc(0).time());
    // The type that `Hlc::time` returns isn't exported, but programs can use its values.
    const MICROS: u64 = EPOCH.time().as_micros();
    let (time, later) = (EPOCH.time(), Hlc(stamp).time());
    let _: std::time::Duration = is::<std::time::Duration>(later.since(time)).max(later - time);
    assert!(time <= later + std::time::Duration::from_micros(MICROS));
}

fn bird(info: BirdInfo, whereabouts: Whereabouts) {
    let BirdInfo { name, nest, species, grounded, .. } = info;
    let _: BirdName = name;
    let _: (Option<NestName>, Option<String>, Option<String>) = (nest, species, grounded);
    let Whereabouts { nest, species, birth, grounded, .. } = whereabouts;
    let _: (Option<NestName>, Option<String>, Option<String>) = (nest, species, grounded);
    let _: Dot = birth;
}

fn nest(info: NestInfo, departure: Departure) {
    let NestInfo { name, address, state, suspected, weight, due, birds, share, me, .. } = info;
    let _: (NestName, String, NestState) = (name, address, state);
    let _: ([bool; 2], [u32; 2], usize, f64) = ([suspected, me], [weight, due], birds, share);
    let Departure { left_behind, .. } = departure;
    let _: Vec<BirdName> = left_behind;
}

fn counters(counters: Counters) {
    let Counters {
        bad_frames,
        unknown_frames,
        refused,
        crowded,
        lost_casts,
        pending_calls,
        hatches,
        moves,
        repairs,
        copies,
        copy_bytes,
        call_writes,
        call_bytes,
        ..
    } = counters;
    let _: [u64; 13] = [
        bad_frames,
        unknown_frames,
        refused,
        crowded,
        lost_casts,
        pending_calls,
        hatches,
        moves,
        repairs,
        copies,
        copy_bytes,
        call_writes,
        call_bytes,
    ];
}

fn plan(plan: Plan) {
    let _: fn(&Plan) -> usize = Plan::total;
    let Plan { moves, shares, birds, .. } = plan;
    let _: (Vec<Moves>, Vec<Share>, usize) = (moves.clone(), shares.clone(), birds);
    for Moves { from, to, birds, .. } in moves {
        let _: (NestName, NestName, usize) = (from, to, birds);
    }
    for Share { nest, birds, share, .. } in shares {
        let _: (NestName, usize, f64) = (nest, birds, share);
    }
}
