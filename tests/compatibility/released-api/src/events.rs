//! Events with all their fields, and enums for causes, reasons, states and policies.

use flock_actix::{
    BirdName, Cause, Change, Departure, Ended, Event, HatchWhy, NestName, NestState, Policy,
    Rebalancing,
};

use crate::is;

/// Takes an event apart and builds the same event again.
fn event(event: Event) -> Event {
    let (bird, nest) = (is::<BirdName>, is::<NestName>);
    let text = is::<String>;
    match event {
        Event::NestSeen(n) => Event::NestSeen(nest(n)),
        Event::NestUp(n) => Event::NestUp(nest(n)),
        Event::NestLeaving(n) => Event::NestLeaving(nest(n)),
        Event::NestLeft(n) => Event::NestLeft(nest(n)),
        Event::NestDown(n) => Event::NestDown(nest(n)),
        Event::ShareChanged { nest: n, weight } => {
            Event::ShareChanged { nest: nest(n), weight: is::<u32>(weight) }
        }
        Event::Started(b) => Event::Started(bird(b)),
        Event::Ended(b, cause) => Event::Ended(bird(b), is::<Cause>(cause)),
        Event::Hatching { bird: b, why } => {
            // The type of `why` isn't exported, but its values can be compared, printed, and
            // converted to `HatchWhy`.
            assert!(why == is(why) && !format!("{why:?}").is_empty());
            let _: HatchWhy = why.into();
            Event::Hatching { bird: bird(b), why }
        }
        Event::Moved { bird: b, to } => Event::Moved { bird: bird(b), to: nest(to) },
        Event::Crashed { bird: b, reason } => {
            Event::Crashed { bird: bird(b), reason: text(reason) }
        }
        Event::Grounded { bird: b, reason, crashes } => {
            Event::Grounded { bird: bird(b), reason: text(reason), crashes: is::<u32>(crashes) }
        }
        Event::Revived(b) => Event::Revived(bird(b)),
        Event::Conflict { bird: b, winner, loser } => {
            Event::Conflict { bird: bird(b), winner: winner.map(nest), loser: loser.map(nest) }
        }
        Event::StateLost { bird: b, why } => Event::StateLost { bird: bird(b), why: text(why) },
        Event::NotCheckpointed { bird: b, why } => {
            Event::NotCheckpointed { bird: bird(b), why: text(why) }
        }
        Event::Merged(b) => Event::Merged(bird(b)),
        Event::UnknownSpecies(b) => Event::UnknownSpecies(bird(b)),
        Event::NameTaken(n) => Event::NameTaken(nest(n)),
        Event::Refused { peer, why } => Event::Refused { peer: text(peer), why: text(why) },
        Event::Alone { why } => Event::Alone { why: text(why) },
        Event::ClockSkew { nest: n, ahead_ms } => {
            Event::ClockSkew { nest: nest(n), ahead_ms: is::<i64>(ahead_ms) }
        }
        Event::Diverged { nest: n } => Event::Diverged { nest: nest(n) },
        Event::QuorumLost => Event::QuorumLost,
        Event::QuorumFound => Event::QuorumFound,
        Event::Renewed => Event::Renewed,
        Event::BadFrame { from, why } => Event::BadFrame { from: from.map(nest), why: text(why) },
        later => later,
    }
}

fn ended(ended: Ended) -> Ended {
    match ended {
        Ended::Left(departure) => Ended::Left(is::<Departure>(departure)),
        Ended::CutShort => Ended::CutShort,
        later => later,
    }
}

fn change(change: Change) -> Change {
    match change {
        Change::Join { name, weight } => {
            Change::Join { name: is::<String>(name), weight: is::<u32>(weight) }
        }
        Change::Leave(nest) => Change::Leave(is::<String>(nest)),
        Change::Weight { nest, weight } => {
            Change::Weight { nest: is::<String>(nest), weight: is::<u32>(weight) }
        }
        Change::Rebalance => Change::Rebalance,
        later => later,
    }
}

fn policy(policy: Policy) -> Policy {
    match policy {
        Policy::Available => Policy::Available,
        Policy::Majority => Policy::Majority,
        Policy::Quorum(nests) => Policy::Quorum(is::<u32>(nests)),
        later => later,
    }
}

const CAUSES: [Cause; 4] = [Cause::Stopped, Cause::Ended, Cause::HatchFailed, Cause::LostConflict];
const REASONS: [HatchWhy; 5] =
    [HatchWhy::Start, HatchWhy::Move, HatchWhy::NestLost, HatchWhy::Revive, HatchWhy::Crash];
const STATES: [NestState; 3] = [NestState::Joining, NestState::Up, NestState::Leaving];
const REBALANCINGS: [Rebalancing; 2] = [Rebalancing::Active, Rebalancing::Passive];
