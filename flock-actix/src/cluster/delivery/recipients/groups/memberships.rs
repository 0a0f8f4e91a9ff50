//! The members of groups on this nest. No other nest has a copy, so a partition leaves nothing to merge.
//!
//! An actor's membership ends with the actor. That of a bird outlasts its instance: through a restart until the next
//! instance has started, and through a move until the `handover` is over.

use std::any::TypeId;
use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use flock_proto::{BirdName, NestId, Time};

use crate::base::collections::{SortedMap, SortedSet};
use crate::base::error::{CallError, GroupError};
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients::endpoints::{Caller, Destination, MailboxKey};
use crate::cluster::delivery::recipients::groups::held::Held;
use crate::cluster::delivery::recipients::groups::message_types::{MessageType, MessageTypes};
use crate::cluster::delivery::recipients::groups::wire::{
    BirdMembership, BirdMethod, Broadcast, Listing, Presence,
};
use crate::cluster::delivery::recipients::receiver::MAX_SENDERS;
use crate::cluster::delivery::recipients::registry::SWEPT_AT_ONCE;
use crate::cluster::delivery::recipients::wire::{GroupName, Id};
use crate::cluster::delivery::recipients::{GIVE_UP_AFTER, new_id};

/// The list of a group must fit into a frame, even if all members are birds with the longest names.
const MAX_IN_GROUP: usize = 50_000;

const MAX_MEMBERSHIPS: usize = 1_000_000;

pub(crate) struct Membership {
    pub(crate) group: GroupName,
    pub(crate) message_type: MessageType,
    pub(crate) key: MailboxKey,
    pub(crate) bird: Option<Box<BirdState>>,
    pub(crate) actor: Arc<dyn Destination>,
}

/// What only the membership of a bird has.
pub(crate) struct BirdState {
    pub(super) name: BirdName,
    pub(super) method: BirdMethod,
    pub(super) fence: u64,
    /// Set during a handover.
    pub(super) held: Option<Held>,
    /// Whether an earlier membership of the bird may still deliver broadcasts.
    pub(super) follows_another: bool,
    /// Whether the instance has ended for a move.
    pub(super) has_departed: bool,
    /// The later memberships that wait for the end of this one.
    pub(super) successors: Vec<Box<dyn Caller>>,
}

/// How a broadcast reaches a member.
pub(super) enum Receiver {
    Actor(Arc<dyn Destination>),
    /// A bird between two instances. Its mailbox keeps the broadcast.
    Restarting(BirdName, BirdMethod),
    /// A moving bird for which too many broadcasts wait.
    Full,
}

#[derive(Default)]
pub(crate) struct Memberships(Mutex<Table>);

#[derive(Default)]
struct Table {
    by_id: BTreeMap<Id, Membership>,
    by_group: HashMap<GroupName, Group>,
    /// Without the birds that have departed.
    by_mailbox: HashMap<(GroupName, MailboxKey), Id>,
    by_bird: HashMap<BirdName, SortedMap<GroupName, Vec<Id>>>,
    /// The number of the last broadcast from each process, and when it came.
    last_broadcasts: SortedMap<NestId, (u64, Time)>,
    /// The id below which the next sweep continues. Sweeps go from high ids to low ones, so that a pass over the
    /// table ends even if ids are added all the time.
    swept: Option<Id>,
}

#[derive(Default)]
struct Group {
    members: SortedSet<Id>,
    /// The types for which actors have joined.
    types: Vec<(TypeId, MessageType)>,
}

impl Memberships {
    /// Returns the id of the membership if it is new.
    pub(crate) fn join(
        &self,
        plane: &DataPlane,
        new: Membership,
    ) -> Result<Option<Id>, GroupError> {
        let mut table = lock(&self.0);
        if plane.is_closed() {
            return Err(CallError::Leaving.into());
        }
        if table.by_mailbox.contains_key(&(new.group.clone(), new.key)) || table.renew(&new) {
            return Ok(None);
        }
        let in_group = table.by_group.get(&new.group).map_or(0, |group| group.members.len());
        if in_group >= MAX_IN_GROUP || table.by_id.len() >= MAX_MEMBERSHIPS {
            return Err(GroupError::Full);
        }
        let group = table.by_group.entry(new.group.clone()).or_default();
        group.add_type(new.key.1, &new.message_type, &plane.recipients.message_types)?;
        let id = new_id(plane);
        table.insert(id, new);
        Ok(Some(id))
    }

    /// Returns whether the actor was a member.
    pub(crate) fn leave(&self, group: &GroupName, key: MailboxKey) -> bool {
        let mut table = lock(&self.0);
        let id = table.by_mailbox.get(&(group.clone(), key)).copied();
        let removed = id.and_then(|id| table.remove(id));
        drop(table);
        removed.is_some()
    }

    pub(crate) fn contains(&self, group: &GroupName, key: MailboxKey) -> bool {
        lock(&self.0).by_mailbox.contains_key(&(group.clone(), key))
    }

    /// Ends the memberships that the bird's earlier instances on this nest have left.
    pub(crate) fn end_abandoned(&self, bird: &BirdName) {
        self.end_of_bird(bird, |member| !member.actor.is_connected());
    }

    /// Ends the memberships of a bird that leaves this nest, except those that are being handed over.
    pub(crate) fn end_all(&self, bird: &BirdName) {
        self.end_of_bird(bird, |_| true);
    }

    fn end_of_bird(&self, bird: &BirdName, ends: fn(&Membership) -> bool) {
        let mut table = lock(&self.0);
        for id in table.current_of(bird) {
            if table.by_id.get(&id).is_some_and(ends) {
                table.remove(id);
            }
        }
    }

    /// Makes the memberships of a moving bird hold their broadcasts, and returns them.
    pub(super) fn depart(&self, bird: &BirdName) -> Vec<(Id, BirdMembership, BirdMethod)> {
        let table = &mut *lock(&self.0);
        let ids = table.current_of(bird);
        let mut depart = |id| {
            let member = table.by_id.get_mut(&id)?;
            table.by_mailbox.remove(&(member.group.clone(), member.key));
            let bird = member.bird.as_mut()?;
            bird.has_departed = true;
            bird.held.get_or_insert_default();
            let method = bird.method;
            Some((id, member.of_bird()?, method))
        };
        ids.into_iter().filter_map(&mut depart).collect()
    }

    /// `None` if the membership has ended. `change` must not run the user's code.
    pub(super) fn with_bird<R>(
        &self,
        id: Id,
        change: impl FnOnce(&mut BirdState) -> R,
    ) -> Option<R> {
        lock(&self.0).by_id.get_mut(&id)?.bird.as_deref_mut().map(change)
    }

    /// Ends the membership of a bird that has departed. Also returns the last broadcast from each process.
    pub(super) fn end_departed(&self, id: Id) -> Option<(Box<BirdState>, Vec<Id>)> {
        let mut table = lock(&self.0);
        let bird = table.remove(id)?.bird?;
        let last = table.last_broadcasts.iter().map(|(process, (last, _))| Id(*process, *last));
        Some((bird, last.collect()))
    }

    /// Lets `successor` wait for the last earlier membership of its bird. Returns the caller if there is none.
    pub(super) fn add_successor(
        &self,
        successor: &BirdMembership,
        caller: Box<dyn Caller>,
    ) -> Option<Box<dyn Caller>> {
        let mut table = lock(&self.0);
        let earlier = table.like(successor).filter(|(_, bird)| bird.has_departed);
        let last =
            earlier.filter(|(_, bird)| bird.fence < successor.fence).map(|(id, _)| id).last();
        match last.and_then(|id| table.by_id.get_mut(&id)?.bird.as_mut()) {
            Some(bird) => bird.successors.push(caller),
            None => return Some(caller),
        }
        None
    }

    /// Whether the bird is a member here without waiting for its earlier memberships.
    pub(super) fn has_rival(&self, of: &BirdMembership) -> bool {
        lock(&self.0).like(of).any(|(_, bird)| !bird.has_departed && !bird.follows_another)
    }

    pub(crate) fn actor(&self, group: &GroupName, id: Id) -> Option<Arc<dyn Destination>> {
        let table = lock(&self.0);
        Some(table.by_id.get(&id).filter(|member| member.group == *group)?.actor.clone())
    }

    /// If `is_leaving`, the plain actors are left out, and the birds count as away.
    pub(super) fn list(
        &self,
        group: &GroupName,
        message_type: &MessageType,
        is_leaving: bool,
    ) -> Vec<Listing> {
        let listing = |(id, member): (Id, &Membership)| {
            let is_here = !is_leaving && member.actor.is_connected();
            let presence = match &member.bird {
                None if is_here => Presence::Here,
                None => return None,
                Some(bird) if !is_here || bird.has_departed => Presence::Away,
                Some(bird) if bird.held.is_some() => Presence::Arriving,
                Some(_) => Presence::Here,
            };
            let method = member.bird.as_ref().map(|bird| bird.method);
            Some(Listing { id, bird: member.bird_name(), method, presence })
        };
        let table = lock(&self.0);
        let typed = table.members(group).filter(|(_, it)| it.message_type.matches(message_type));
        typed.filter_map(listing).collect()
    }

    /// Holds a broadcast for the members that are in a handover, and returns the others of its type.
    pub(super) fn accept(&self, broadcast: &Arc<Broadcast>, plane: &DataPlane) -> Vec<Receiver> {
        let renamed = plane.recipients.message_types.renamed(plane, &broadcast.message_type);
        let message_type = renamed.as_ref().unwrap_or(&broadcast.message_type);
        let (now, limit) = (plane.now(), plane.settings.messages.mailbox / 2);
        let Table { by_id, by_group, last_broadcasts, .. } = &mut *lock(&self.0);
        let Id(process, number) = broadcast.id;
        if last_broadcasts.len() < MAX_SENDERS || last_broadcasts.contains_key(&process) {
            last_broadcasts.insert(process, (number, now));
        }
        let Some(group) = by_group.get(&broadcast.group) else { return Vec::new() };
        if !group.types.iter().any(|(_, known)| known.matches(message_type)) {
            return Vec::new();
        }
        let receiver = |id| {
            let member = by_id.get_mut(id)?;
            if !member.message_type.matches(message_type) {
                return None;
            }
            match member.bird.as_deref_mut() {
                Some(BirdState { held: Some(held), .. }) => {
                    (!held.push(broadcast, limit)).then_some(Receiver::Full)
                }
                _ if member.actor.is_connected() => Some(Receiver::Actor(member.actor.clone())),
                bird => bird.map(|bird| Receiver::Restarting(bird.name.clone(), bird.method)),
            }
        };
        group.members.iter().filter_map(receiver).collect()
    }

    /// Checks the next batch of members, and removes the plain actors that have ended.
    pub(crate) fn sweep(&self, now: Time) {
        let table = &mut *lock(&self.0);
        table.last_broadcasts.retain(|_, (_, at)| now < *at + GIVE_UP_AFTER);
        let before = table.swept.take().map_or(Bound::Unbounded, Bound::Excluded);
        let mut ended = Vec::new();
        let next = table.by_id.range((Bound::Unbounded, before)).rev().take(SWEPT_AT_ONCE);
        for (&id, member) in next {
            table.swept = Some(id);
            if member.bird.is_none() && !member.actor.is_connected() {
                ended.push(id);
            }
        }
        for id in ended {
            table.remove(id);
        }
    }

    pub(crate) fn len(&self) -> usize {
        lock(&self.0).by_id.len()
    }

    /// Returns how many broadcasts were still held.
    pub(crate) fn close(&self) -> usize {
        let table = std::mem::take(&mut *lock(&self.0));
        table
            .by_id
            .values()
            .filter_map(|member| member.bird.as_ref()?.held.as_ref())
            .map(Held::len)
            .sum()
    }
}

impl BirdState {
    /// `follows_another` says whether the bird may have an earlier membership on some nest.
    pub(crate) fn new(
        name: BirdName,
        method: BirdMethod,
        fence: u64,
        follows_another: bool,
    ) -> Self {
        let held = follows_another.then(Held::default);
        let successors = Vec::new();
        Self { name, method, fence, held, follows_another, has_departed: false, successors }
    }
}

impl Membership {
    pub(super) fn of_bird(&self) -> Option<BirdMembership> {
        self.bird.as_ref().map(|bird| BirdMembership {
            bird: bird.name.clone(),
            group: self.group.clone(),
            message_type: self.message_type.clone(),
            fence: bird.fence,
        })
    }

    fn bird_name(&self) -> Option<BirdName> {
        self.bird.as_ref().map(|bird| bird.name.clone())
    }

    fn has_departed(&self) -> bool {
        self.bird.as_ref().is_some_and(|bird| bird.has_departed)
    }
}

impl Group {
    /// Refuses a type whose members would also get the messages of another type, unless a rename has asked for that.
    fn add_type(
        &mut self,
        id: TypeId,
        message_type: &MessageType,
        known: &MessageTypes,
    ) -> Result<(), GroupError> {
        if self.types.iter().any(|(other, _)| *other == id) {
            return Ok(());
        }
        if let Some(name) =
            self.types.iter().find_map(|(other, _)| known.accidental_name(id, *other))
        {
            return Err(GroupError::SameName(name));
        }
        self.types.push((id, message_type.clone()));
        Ok(())
    }
}

impl Table {
    /// In the order in which they have joined.
    fn members(&self, group: &GroupName) -> impl Iterator<Item = (Id, &Membership)> {
        let ids = self.by_group.get(group).into_iter().flat_map(|group| group.members.iter());
        ids.filter_map(|id| Some((*id, self.by_id.get(id)?)))
    }

    /// The memberships of a bird in one group, the oldest first.
    fn of_bird(
        &self,
        bird: &BirdName,
        group: &GroupName,
    ) -> impl Iterator<Item = (Id, &Membership)> {
        let ids = self.by_bird.get(bird).and_then(|groups| groups.get(group));
        ids.into_iter().flatten().filter_map(|id| Some((*id, self.by_id.get(id)?)))
    }

    /// The memberships of the same bird in the same group, and for the same type.
    fn like(&self, other: &BirdMembership) -> impl Iterator<Item = (Id, &BirdState)> {
        self.of_bird(&other.bird, &other.group)
            .filter(|(_, member)| member.message_type.matches(&other.message_type))
            .filter_map(|(id, member)| Some((id, member.bird.as_deref()?)))
    }

    /// The memberships of a bird, without those that have departed.
    fn current_of(&self, bird: &BirdName) -> Vec<Id> {
        let ids = self.by_bird.get(bird).into_iter().flat_map(SortedMap::values).flatten();
        ids.copied().filter(|id| self.by_id.get(id).is_some_and(|it| !it.has_departed())).collect()
    }

    /// Gives the membership of a bird's previous instance to the new one. Returns whether there was one.
    fn renew(&mut self, new: &Membership) -> bool {
        let Some(bird) = &new.bird else { return false };
        let is_same = |old: &Membership| old.key.1 == new.key.1 && !old.has_departed();
        let id = self.of_bird(&bird.name, &new.group).find(|(_, old)| is_same(old)).map(|it| it.0);
        let Some((id, old)) = id.and_then(|id| Some((id, self.by_id.get_mut(&id)?))) else {
            return false;
        };
        self.by_mailbox.remove(&(old.group.clone(), old.key));
        self.by_mailbox.insert((new.group.clone(), new.key), id);
        (old.key, old.actor) = (new.key, new.actor.clone());
        true
    }

    fn insert(&mut self, id: Id, new: Membership) {
        self.by_mailbox.insert((new.group.clone(), new.key), id);
        self.by_group.entry(new.group.clone()).or_default().members.insert(id);
        if let Some(bird) = new.bird_name() {
            self.by_bird.entry(bird).or_default().entry(new.group.clone()).or_default().push(id);
        }
        self.by_id.insert(id, new);
    }

    fn remove(&mut self, id: Id) -> Option<Membership> {
        let member = self.by_id.remove(&id)?;
        if !member.has_departed() {
            self.by_mailbox.remove(&(member.group.clone(), member.key));
        }
        if let Some(bird) = &member.bird
            && let Some(groups) = self.by_bird.get_mut(&bird.name)
            && let Some(ids) = groups.get_mut(&member.group)
        {
            ids.retain(|other| *other != id);
            if ids.is_empty() {
                groups.remove(&member.group);
            }
            if groups.is_empty() {
                self.by_bird.remove(&bird.name);
            }
        }
        let group = self.by_group.get_mut(&member.group)?;
        group.members.remove(&id);
        if group.members.is_empty() {
            self.by_group.remove(&member.group);
        }
        Some(member)
    }
}
