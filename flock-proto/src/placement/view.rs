//! The view: the members that a nest considers alive, and the ring that assigns names to them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use crate::bugs::{Bug, planted};
use crate::placement::eligibility::{Builds, Placement};
use crate::{BuildId, Fingerprint, Needs, NestId, NestName, Profile, Ring, SpeciesId};

/// The state that a nest announces. There is no "dead" state: a death is detected by peers, not
/// announced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NestState {
    /// The nest is receiving the registry and doesn't own names yet.
    Joining,
    /// The nest has joined and is part of the ring. It owns names if its weight isn't 0.
    Up,
    /// The nest has left the ring. It runs its birds until they have moved to other nests.
    Leaving,
}

/// How frames reach another nest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Via {
    /// The nest is this nest itself, so no frames are needed.
    Me,
    /// Over a direct link.
    Link,
    /// Through a relay, which has links to both nests.
    Relay(NestId),
    /// The nest can't be reached at the moment.
    Nothing,
}

/// A nest as a member of a view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The nest's incarnation.
    pub id: NestId,
    /// The nest's name.
    pub name: NestName,
    /// The address on which the nest listens, as `host:port`.
    pub address: Arc<str>,
    /// The state that the nest announces.
    pub state: NestState,
    /// The nest's share of the names, relative to the weights of the other nests. With weight 0,
    /// the nest owns no names.
    pub weight: u32,
    /// The weight that the nest will get at the next rebalance; 0 if it isn't waiting for one.
    pub due: u32,
    /// How frames from this nest reach the member.
    pub via: Via,
    /// What the nest can run.
    pub profile: Arc<Profile>,
}

/// An immutable snapshot of the flock's members, from which any thread can route calls.
#[derive(Clone, Debug)]
pub struct View {
    me: NestId,
    /// Sorted by incarnation.
    members: Vec<Member>,
    placement: Arc<Placement>,
    fingerprint: Fingerprint,
}

impl View {
    /// Creates a view over these members. The ring consists of the members that are `Up` and whose
    /// weight isn't 0.
    pub fn new(me: NestId, members: Vec<Member>) -> Self {
        let empty = Self {
            me,
            members: Vec::new(),
            placement: Arc::new(Placement::new(&[], |_| 0)),
            fingerprint: fingerprint(&[]),
        };
        empty.revised(members)
    }

    /// Returns a copy of this view with a new member list.
    #[must_use]
    pub fn revised(&self, mut members: Vec<Member>) -> Self {
        members.sort_unstable_by_key(|m| m.id);
        members.dedup_by_key(|m| m.id);
        let fingerprint = fingerprint(&members);
        let placement = if fingerprint == self.fingerprint {
            self.placement.clone()
        } else {
            new_placement(fingerprint, || Placement::new(&members, weight_in_ring(&members)))
        };
        Self { me: self.me, members, placement, fingerprint }
    }

    /// The nest that this view belongs to.
    pub const fn me(&self) -> NestId {
        self.me
    }

    /// All members that are considered alive, sorted by incarnation. Includes this nest.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Whether any member keeps the birds of this species in a store.
    pub fn is_durable(&self, species: SpeciesId) -> bool {
        self.members.iter().any(|member| member.profile.is_durable(species))
    }

    /// The incarnations of all members, in ascending order.
    pub(crate) fn ids(&self) -> impl Iterator<Item = NestId> + '_ {
        self.members.iter().map(|m| m.id)
    }

    /// The incarnations of all members except this nest, in ascending order.
    pub(crate) fn others(&self) -> impl Iterator<Item = NestId> + '_ {
        self.ids().filter(|&id| id != self.me)
    }

    /// The member with this incarnation.
    pub fn member(&self, id: NestId) -> Option<&Member> {
        let at = self.members.binary_search_by_key(&id, |m| m.id).ok()?;
        self.members.get(at)
    }

    /// The state of this nest; `None` before it is a member.
    pub fn my_state(&self) -> Option<NestState> {
        self.member(self.me).map(|me| me.state)
    }

    /// The hash ring of the `Up` members. If they all have weight 0, the ring uses the weights
    /// planned for the next rebalance (`due`), so that names still have owners.
    pub fn ring(&self) -> &Ring {
        &self.placement.ring
    }

    /// Whether placement depends only on a name's hash, because all nests can run the same birds.
    #[inline]
    pub fn is_uniform(&self) -> bool {
        self.placement.is_uniform()
    }

    /// Whether a nest may run a bird with these needs.
    pub fn is_eligible(&self, nest: NestId, needs: Needs<'_>) -> bool {
        self.placement.is_eligible(nest, needs)
    }

    /// The nest that runs a bird with this hash and these needs. `None` if no nest is eligible.
    pub fn runner(&self, hash: u64, needs: Needs<'_>) -> Option<NestId> {
        self.placement.runner(hash, needs)
    }

    /// Like [`Self::runner`], without the bird's diversion.
    pub(crate) fn first_eligible(&self, hash: u64, needs: Needs<'_>) -> Option<NestId> {
        self.placement.first_eligible(hash, needs)
    }

    pub(crate) fn builds(&self) -> Builds {
        self.placement.builds()
    }

    /// The members that run this species in another build than this nest, or will when they have
    /// joined.
    pub fn other_builds(&self, species: SpeciesId) -> impl Iterator<Item = (&Member, BuildId)> {
        let own = self.member(self.me).and_then(|me| me.profile.build(species));
        self.members.iter().filter_map(move |member| {
            let is_host = member.state != NestState::Leaving && member.weight.max(member.due) > 0;
            let build = member.profile.build(species).filter(|_| is_host)?;
            (build != own?).then_some((member, build))
        })
    }

    /// The nest responsible for an existing bird: the first nest on the ring that can run it. If no
    /// nest can, falls back to `owner(hash)`.
    pub fn owner_for(&self, hash: u64, needs: Needs<'_>) -> Option<NestId> {
        if self.is_uniform() {
            return self.owner(hash);
        }
        self.runner(hash, needs).or_else(|| self.owner(hash))
    }

    /// The *ring owner*: the nest for this hash, ignoring species and labels. It is responsible for
    /// a name as long as no bird of that name exists. `None` if the ring is empty.
    pub fn owner(&self, hash: u64) -> Option<NestId> {
        if planted(Bug::SelfishRing) && hash.is_multiple_of(4) {
            return Some(self.me);
        }
        if planted(Bug::CountedRing) {
            let ups = self.members.iter().filter(|m| m.state == NestState::Up).map(|m| m.id);
            let count = ups.clone().count().max(1) as u64;
            return ups.clone().nth((hash % count) as usize);
        }
        self.ring().owner(hash)
    }

    /// Whether a nest is on the ring, and is sure to own all names that it has owned in `before`.
    pub fn keeps_names_of(&self, nest: NestId, before: &Self) -> bool {
        let (ring, old_ring) = (self.ring(), before.ring());
        self.is_uniform()
            && before.is_uniform()
            && ring.weight(nest) >= old_ring.weight(nest).max(1)
            && !ring.has_grown(old_ring)
    }

    /// A hash of the members that are `Up` or `Leaving`, with their states, weights and profiles.
    pub const fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    /// How this nest reaches the nest `id`.
    pub fn via(&self, id: NestId) -> Via {
        self.member(id).map_or(Via::Nothing, |m| m.via)
    }
}

/// Returns a function that gives each member's weight in the ring. If all `Up` nests have weight 0,
/// it uses the weights planned for the next rebalance (`due`). That way, the last weighted nest
/// still has somewhere to send its birds when it leaves.
///
/// If no weights are planned either, nests that have no species get weight 1 as a last resort. They
/// can't run birds. But as owners they can keep the birds' states, and tell callers that no nest is
/// eligible.
fn weight_in_ring(members: &[Member]) -> impl Fn(&Member) -> u32 + use<> {
    let up = || members.iter().filter(|m| m.state == NestState::Up);
    let (has_weights, has_planned) = (up().any(|m| m.weight > 0), up().any(|m| m.due > 0));
    move |m| {
        if has_weights || m.state != NestState::Up {
            m.weight
        } else if has_planned {
            m.due
        } else {
            m.profile.species.is_empty().into()
        }
    }
}

/// Builds the `Placement` of a view. The simulator caches it by fingerprint, because a hundred
/// simulated nests would each build the same ring.
fn new_placement(view: Fingerprint, make: impl FnOnce() -> Placement) -> Arc<Placement> {
    #[cfg(feature = "sim")]
    return crate::sim::shared_ring(view, make);
    #[cfg(not(feature = "sim"))]
    {
        let _ = view;
        Arc::new(make())
    }
}

/// Hashes a member list. Joining nests are left out: they own no names, and views should match even
/// if some peers don't see a joining nest yet.
pub(crate) fn fingerprint(members: &[Member]) -> Fingerprint {
    let weight = weight_in_ring(members);
    let mut hash = Xxh3::new();
    for member in members.iter().filter(|m| m.state != NestState::Joining) {
        hash.update(&member.id.0.to_le_bytes());
        hash.update(&[u8::from(member.state == NestState::Up)]);
        hash.update(&weight(member).to_le_bytes());
        hash.update(member.name.as_str().as_bytes());
        hash.update(&[0]);
        hash.update(&[u8::from(weight(member) == 0 && member.due > 0)]);
        member.profile.hash_into(&mut hash);
    }
    Fingerprint(hash.digest())
}

#[cfg(test)]
mod tests {
    use crate::placement::view::*;

    fn member(id: u64, state: NestState, weight: u32, due: u32) -> Member {
        let name = NestName::new(&format!("nest-{id}")).expect("a valid name");
        Member {
            profile: Arc::default(),
            id: NestId(id),
            name,
            address: "".into(),
            state,
            weight,
            due,
            via: Via::Link,
        }
    }

    fn owners(view: &View) -> Vec<Option<NestId>> {
        (0..1000_u64).map(|i| view.owner(i.wrapping_mul(0x9e37_79b9_7f4a_7c15))).collect()
    }

    #[test]
    fn a_nest_keeps_its_names_unless_it_loses_weight_or_another_gains_some() {
        let view = |weights: [u32; 3]| {
            let members = (1..).zip(weights).map(|(id, it)| member(id, NestState::Up, it, 0));
            View::new(NestId(1), members.collect())
        };
        let before = view([1, 2, 1]);
        for weights in [[1, 2, 1], [1, 2, 0], [1, 1, 1], [0, 1, 1], [1, 1, 2]] {
            let after = view(weights);
            let moves: Vec<_> = owners(&before).into_iter().zip(owners(&after)).collect();
            for nest in [1, 2].map(NestId) {
                let loses = moves.iter().any(|(old, new)| *old == Some(nest) && old != new);
                assert_eq!(after.keeps_names_of(nest, &before), !loses, "{weights:?} {nest:?}");
            }
        }
    }

    #[test]
    fn a_nest_that_waits_for_its_share_owns_nothing() {
        let up = NestState::Up;
        let waits = View::new(NestId(1), vec![member(1, up, 1, 0), member(2, up, 0, 1)]);
        assert!(owners(&waits).into_iter().all(|owner| owner == Some(NestId(1))));
        let took = waits.revised(vec![member(1, up, 1, 0), member(2, up, 1, 0)]);
        assert_ne!(took.fingerprint(), waits.fingerprint());
        assert!(owners(&took).contains(&Some(NestId(2))));
    }

    #[test]
    fn if_all_nests_wait_for_their_shares_the_ring_uses_their_future_weights() {
        let (up, leaving) = (NestState::Up, NestState::Leaving);
        let leaver = member(1, leaving, 1, 0);
        let wait = vec![leaver.clone(), member(2, up, 0, 1), member(3, up, 0, 2)];
        let have = vec![leaver, member(2, up, 1, 0), member(3, up, 2, 0)];
        let (wait, have) = (View::new(NestId(1), wait), View::new(NestId(1), have));
        assert!(!wait.ring().is_empty());
        assert_eq!(owners(&wait), owners(&have));
        assert_eq!(wait.fingerprint(), have.fingerprint(), "taking the shares changes no owner");
    }
}
