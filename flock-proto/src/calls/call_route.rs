//! Decides where a call goes next. Pure functions, used by drivers and by the simulator.

use crate::bugs::{Bug, planted};
use crate::{Needs, SpeciesId};
use crate::{NestId, Via, View};

/// After this many hops, a call pauses before it is routed again. Without the pause, nests with different views could
/// pass a call around at full speed.
pub const MAX_CALL_HOPS: u8 = 3;

/// What this nest's table of birds contains for a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Local {
    /// The table has no entry for the name.
    Unknown,
    /// The bird runs on this nest, or this nest queues the calls for it.
    Here,
    /// The bird runs on the given nest, according to the core (this nest's state machine).
    Moved(NestId),
}

/// What to do with a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Step {
    /// Put the call into the bird's inbox.
    Deliver,
    /// Queue the call here, and ask the core where the bird is (`Input::Wanted`).
    Want,
    /// Send the call to `dest`, over the data link to `link`. The two differ if `link` is a relay.
    Forward {
        /// The nest that should deliver the call.
        dest: NestId,
        /// The neighbour to which the call is sent.
        link: NestId,
    },
    /// Keep the call and route it again shortly: its destination is unknown or unreachable, or it was forwarded too often.
    Wait,
}

/// The bird to which a call goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Callee {
    /// The hash of the bird's name.
    pub hash: u64,
    /// The species that the caller expects.
    pub species: SpeciesId,
    /// Whether another nest made the call.
    pub received: bool,
}

/// Decides what to do next with a call that was made here or received from another nest.
///
/// `hop` is the number of times that the call was forwarded; 0 if it was made here.
#[inline]
pub fn route(view: &View, local: Local, callee: Callee, hop: u8) -> Step {
    let owner = view.owner_for(callee.hash, Needs::of(callee.species));
    let dest = match (local, owner) {
        (Local::Here, _) => return Step::Deliver,
        // If nests differ in their species or labels, prefer `to` over `owner`. `owner` is only a
        // guess based on the species. `to` comes from the core, which also knows the bird's labels.
        (Local::Moved(to), Some(_)) if !view.is_uniform() => to,
        (_, Some(_)) if !view.is_uniform() && (callee.received || hop > 0) => view.me(),
        // Follow `Moved` only if this nest owns the name, because only the owner knows whether that
        // route is still valid. All other nests forward the call to the owner.
        (Local::Moved(to), Some(owner)) if owner == view.me() => to,
        (_, Some(owner)) => owner,
        (_, None) => return Step::Wait,
    };
    if dest == view.me() {
        return Step::Want;
    }
    pass_on(view, dest, hop)
}

/// Decides how to send a call to another nest.
#[inline]
pub fn pass_on(view: &View, dest: NestId, hop: u8) -> Step {
    if hop >= MAX_CALL_HOPS && !planted(Bug::NoHopLimit) {
        return Step::Wait;
    }
    match view.via(dest) {
        Via::Link => Step::Forward { dest, link: dest },
        Via::Relay(link) => Step::Forward { dest, link },
        Via::Me | Via::Nothing => Step::Wait,
    }
}

#[cfg(test)]
mod tests {
    use crate::calls::call_route::*;
    use crate::{Member, NestName, NestState};

    fn route(view: &View, local: Local, hash: u64, hop: u8) -> Step {
        super::route(view, local, Callee { hash, species: SpeciesId(0), received: false }, hop)
    }

    const ME: NestId = NestId(1);
    const OTHER: NestId = NestId(2);

    fn view(state: NestState, via: Via) -> View {
        let member = |id, name, state, via| Member {
            id,
            name: NestName::new(name).expect("a valid name"),
            address: "".into(),
            state,
            weight: 1,
            due: 0,
            profile: Default::default(),
            via,
        };
        View::new(
            ME,
            vec![
                member(ME, "me", state, Via::Me),
                member(OTHER, "other", NestState::Up, via),
                member(NestId(3), "relay", NestState::Joining, Via::Link),
            ],
        )
    }

    fn owned_by(view: &View, nest: NestId) -> u64 {
        (0..u64::MAX)
            .step_by(1 << 50)
            .find(|&h| view.owner(h) == Some(nest))
            .expect("a hash that the nest owns")
    }

    #[test]
    fn calls_for_a_local_bird_are_delivered_whoever_owns_it() {
        let view = view(NestState::Up, Via::Link);
        let hash = owned_by(&view, OTHER);
        assert_eq!(route(&view, Local::Here, hash, MAX_CALL_HOPS), Step::Deliver);
    }

    #[test]
    fn calls_for_an_unknown_bird_go_to_its_owner() {
        let view = view(NestState::Up, Via::Link);
        let far = route(&view, Local::Unknown, owned_by(&view, OTHER), 0);
        assert_eq!(far, Step::Forward { dest: OTHER, link: OTHER });
        assert_eq!(route(&view, Local::Unknown, owned_by(&view, ME), 0), Step::Want);
    }

    #[test]
    fn an_owner_sends_calls_to_the_nest_that_still_runs_the_bird() {
        let view = view(NestState::Up, Via::Link);
        let mine = owned_by(&view, ME);
        let step = route(&view, Local::Moved(OTHER), mine, 1);
        assert_eq!(step, Step::Forward { dest: OTHER, link: OTHER });
        assert_eq!(route(&view, Local::Moved(ME), mine, 1), Step::Want);
    }

    #[test]
    fn calls_for_a_nest_without_a_link_go_over_a_relay_or_wait() {
        let relayed = view(NestState::Leaving, Via::Relay(NestId(3)));
        let step = route(&relayed, Local::Unknown, 5, 0);
        assert_eq!(step, Step::Forward { dest: OTHER, link: NestId(3) });
        let cut = view(NestState::Leaving, Via::Nothing);
        assert_eq!(route(&cut, Local::Unknown, 5, 0), Step::Wait);
        assert_eq!(route(&View::new(ME, Vec::new()), Local::Unknown, 5, 0), Step::Wait);
    }

    #[test]
    fn no_call_is_forwarded_for_ever() {
        let view = view(NestState::Leaving, Via::Link);
        assert_eq!(route(&view, Local::Unknown, 5, MAX_CALL_HOPS), Step::Wait);
        assert_eq!(pass_on(&view, OTHER, MAX_CALL_HOPS), Step::Wait);
        assert_eq!(pass_on(&view, OTHER, 2), Step::Forward { dest: OTHER, link: OTHER });
    }
}
