//! Lists and calls the members of a group, without the type of the message. The futures run on the data thread.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, NestName, hash64};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use crate::base::error::{CallError, GroupError};
use crate::base::runtime::backoff::Backoff;
use crate::base::runtime::tasks::BoxFuture;
use crate::base::runtime::{lock, tasks};
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::recipients;
use crate::cluster::delivery::recipients::endpoints::{Caller, Terms};
use crate::cluster::delivery::recipients::groups::broadcasts;
use crate::cluster::delivery::recipients::groups::message_types::MessageType;
use crate::cluster::delivery::recipients::groups::pools::{PoolKey, REFRESH_AFTER};
use crate::cluster::delivery::recipients::groups::questions::{Asked, all_nests};
use crate::cluster::delivery::recipients::groups::wire::{GroupQuestion, Listing, Presence};
use crate::cluster::delivery::recipients::wire::{
    Failure, GroupName, Id, Outcome, Question, Target,
};
use crate::engine::calls::deferred_casts::{Deferral, IN_DOUBT};
use crate::engine::calls::interception;
use crate::engine::calls::send_queue::TurnOutcome;

/// How often a call looks whether a group is still empty.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// About how much memory a message takes beside its bytes, while it waits for a commit.
const DEFERRED_OVERHEAD: usize = 256;

#[derive(Clone)]
pub(super) struct AnyGroup {
    pub(super) plane: Arc<DataPlane>,
    pub(super) name: GroupName,
    pub(super) message_type: MessageType,
}

type Answer = Result<Bytes, GroupError>;

/// The outcome for each member on one nest.
type NestAnswers = Vec<(Listing, Answer)>;

/// The birds in the lists so far. Two nests list a bird while they hand its membership over.
#[derive(Default)]
struct ListedBirds(HashMap<BirdName, Presence>);

impl ListedBirds {
    /// Notes a member, and returns whether it is new. The rivals of a heal are two members.
    fn is_new(&mut self, member: &Listing) -> bool {
        let earlier = member.bird.clone().and_then(|bird| self.0.insert(bird, member.presence));
        earlier.is_none_or(|earlier| (earlier, member.presence) == (Presence::Here, Presence::Here))
    }
}

impl AnyGroup {
    pub(super) fn broadcast(&self, message: Bytes) {
        self.send_or_defer(message, |group, message| {
            broadcasts::send(&group.plane, group.name.clone(), group.message_type.clone(), message);
        });
    }

    /// The group as a receiver of deferred messages. It differs from a bird of the same name.
    pub(super) fn receiver(&self) -> u64 {
        !hash64(self.name.as_str())
    }

    /// Sends a message that needs no answer, or lets it wait for the commit of its sender.
    fn send_or_defer(&self, message: Bytes, send: impl FnOnce(&Self, Bytes) + Send + 'static) {
        if interception::refuses_cast() {
            return;
        }
        let Some(deferral) = Deferral::of_cast(self.receiver()) else {
            return interception::within(None, || send(self, message));
        };
        let bytes = DEFERRED_OVERHEAD + message.len();
        if !deferral.has_room(&self.plane, self.receiver(), bytes) {
            let why =
                "those that wait for a commit have used up their memory (`Builder::inbox_bytes`)";
            return recipients::lose_cast(&self.plane, &why);
        }
        let group = self.clone();
        deferral.keep_with(&self.plane, self.receiver(), bytes, move |outcome| match outcome {
            TurnOutcome::Committed => send(&group, message),
            TurnOutcome::Undone => {}
            TurnOutcome::Unknown => recipients::lose_cast(&group.plane, &IN_DOUBT),
        });
    }

    pub(super) async fn members(
        &self,
        until: Instant,
    ) -> Result<Vec<(NestName, Listing)>, GroupError> {
        let nests = all_nests(&self.plane);
        let lists: Vec<_> = nests.iter().map(|nest| self.list(nest, until)).collect();
        let mut members = Vec::new();
        for (nest, list) in nests.iter().zip(lists) {
            let list = list.await?.unwrap_or_default();
            members.extend(list.into_iter().map(|member| (nest.clone(), member)));
        }
        // A moving bird counts where it runs.
        let mut birds = ListedBirds::default();
        members.retain(|(_, member)| member.presence == Presence::Away || birds.is_new(member));
        members.retain(|(_, member)| member.presence != Presence::Away || birds.is_new(member));
        Ok(members)
    }

    /// Returns `None` for each nest that hasn't listed its members. It delays the calls to no other nest.
    pub(super) async fn call_all(
        &self,
        message: Bytes,
        until: Instant,
    ) -> Vec<(NestName, Option<NestAnswers>)> {
        let nests = all_nests(&self.plane);
        let birds = Arc::new(Mutex::new(ListedBirds::default()));
        let call_on = |nest: &NestName| {
            let list = self.list(nest, until);
            let (group, nest, message) = (self.clone(), nest.clone(), message.clone());
            let birds = birds.clone();
            tasks::spawn(async move {
                let mut list = list.await.ok()??;
                list.retain(|member| lock(&birds).is_new(member));
                Some(group.call_listed(&nest, list, message, until).await)
            })
        };
        let calls: Vec<_> = nests.iter().map(call_on).collect();
        let mut answers = Vec::new();
        for (nest, call) in nests.into_iter().zip(calls) {
            answers.push((nest, call.await.ok().flatten()));
        }
        answers
    }

    async fn call_listed(
        &self,
        nest: &NestName,
        members: Vec<Listing>,
        message: Bytes,
        until: Instant,
    ) -> NestAnswers {
        let mut callers = Vec::new();
        let call = |member: &Listing| {
            if member.presence == Presence::Away || *nest == self.plane.name {
                return self.call(nest, member, message.clone(), until);
            }
            let (caller, answer) = oneshot::channel();
            callers.push((member.id, Box::new(caller) as Box<dyn Caller>));
            Box::pin(outcome(answer, until))
        };
        let calls: Vec<_> = members.iter().map(call).collect();
        let within = until - Instant::now();
        let peers = &self.plane.recipients.peers;
        peers.call_members(&self.plane, nest, &self.name, callers, &message, within);
        // Each in a task of its own, or a slow member would use up the time for a call by name.
        let follow = |(member, call): (Listing, BoxFuture<'static, Answer>)| {
            let (group, message, listed) = (self.clone(), message.clone(), member.clone());
            let answer = tasks::spawn(async move {
                match call.await {
                    // The bird has begun to move since it was listed.
                    Err(GroupError::NoMember) if listed.presence != Presence::Away => {
                        group.call_by_name(&listed, &message, until).await
                    }
                    answer => answer,
                }
            });
            (member, answer)
        };
        let calls: Vec<_> = members.into_iter().zip(calls).map(follow).collect();
        let mut answers = Vec::new();
        for (member, call) in calls {
            answers.push((member, call.await.unwrap_or(Err(CallError::OutcomeUnknown.into()))));
        }
        answers
    }

    pub(super) async fn call_one(&self, message: Bytes, until: Instant) -> Answer {
        let pools = &self.plane.recipients.pools;
        let pool = self.pool();
        let mut pauses = Backoff::new(Duration::from_millis(1), LOOK_AGAIN);
        // The nests whose builds can't read the message whole. If all are among them, any member must take it.
        let mut declined = Vec::new();
        let mut insists = false;
        while Instant::now() < until {
            let choice = pools.choose(&pool, &declined, &self.plane.view(), self.plane.now());
            if choice.must_refresh {
                for nest in all_nests(&self.plane) {
                    tasks::spawn(self.clone().refresh(nest));
                }
            }
            let Some(chosen) = choice.member else {
                if declined.is_empty() {
                    sleep(pauses.advance()).await;
                } else {
                    (declined, insists) = (Vec::new(), true);
                }
                continue;
            };
            // A bird needs no offer, because it moves to a build that reads the message.
            let is_offer = !chosen.is_bird && !insists;
            match self.send(&chosen.nest, chosen.id, message.clone(), until, is_offer).await {
                Err(GroupError::NoMember) => pools.remove(&pool, &chosen.nest, chosen.id),
                Err(GroupError::Call(CallError::NotDecodable(_))) if is_offer => {
                    declined.push(chosen.nest.clone())
                }
                outcome => return outcome,
            }
        }
        Err(GroupError::NoMember)
    }

    /// A nest that doesn't answer in time gets no calls, until it answers again.
    async fn refresh(self, nest: NestName) {
        let list = self.list(&nest, Instant::now() + REFRESH_AFTER).await;
        let mut members = list.ok().flatten().unwrap_or_default();
        members.retain(|member| member.presence != Presence::Away);
        self.plane.recipients.pools.set_list(&self.pool(), &self.plane.view(), nest, members);
    }

    fn pool(&self) -> PoolKey {
        (self.name.clone(), self.message_type.clone())
    }

    pub(super) fn cast(&self, nest: &NestName, member: &Listing, message: Bytes) {
        let nest = nest.clone();
        let member = member.clone();
        self.send_or_defer(message, move |group, message| group.cast_now(&nest, &member, message));
    }

    fn cast_now(&self, nest: &NestName, member: &Listing, message: Bytes) {
        match (member.presence, member.bird.as_ref().zip(member.method)) {
            (Presence::Away, Some((bird, method))) => method.cast(&self.plane, bird, &message),
            _ => {
                let to = Target::Member(self.name.clone(), member.id);
                recipients::cast(&self.plane, nest, to, message);
            }
        }
    }

    /// Sends the call at once.
    pub(super) fn call(
        &self,
        nest: &NestName,
        member: &Listing,
        message: Bytes,
        until: Instant,
    ) -> BoxFuture<'static, Answer> {
        match member.presence {
            Presence::Away => Box::pin(self.call_by_name(member, &message, until)),
            _ => Box::pin(self.send(nest, member.id, message, until, false)),
        }
    }

    /// Fails with `NoMember` unless the member is a bird that exists.
    fn call_by_name(
        &self,
        member: &Listing,
        message: &[u8],
        until: Instant,
    ) -> impl Future<Output = Answer> + use<> {
        let within = until - Instant::now();
        let bird = member.bird.as_ref().zip(member.method);
        let call = bird.map(|(bird, method)| method.call(&self.plane, bird, message, within));
        async move {
            match call.ok_or(GroupError::NoMember)?.await {
                Err(CallError::NoSuchBird) => Err(GroupError::NoMember),
                answer => Ok(answer?),
            }
        }
    }

    fn send(
        &self,
        nest: &NestName,
        member: Id,
        message: Bytes,
        until: Instant,
        is_offer: bool,
    ) -> impl Future<Output = Answer> + use<> {
        let to = Target::Member(self.name.clone(), member);
        let terms = if is_offer { Terms::Offer } else { Terms::Within(until - Instant::now()) };
        let (caller, answer) = oneshot::channel();
        let question = Question::Message(to, message, terms);
        recipients::call(&self.plane, nest, question, Box::new(caller));
        outcome(answer, until)
    }

    /// Asks a nest for its members at once. The result is `None` if the nest goes away before it answers.
    fn list(
        &self,
        nest: &NestName,
        until: Instant,
    ) -> impl Future<Output = Result<Option<Vec<Listing>>, GroupError>> + use<> {
        let Self { plane, name, message_type } = self.clone();
        let message_type = plane.recipients.message_types.outgoing(&plane, message_type);
        let asked = Asked::new(&plane, nest, GroupQuestion::Members(name, message_type));
        async move {
            let Some(list) = asked.answer(&plane, until).await else { return Ok(None) };
            Ok(Some(plane.decode_own(&list?)?))
        }
    }
}

async fn outcome(answer: oneshot::Receiver<Outcome>, until: Instant) -> Answer {
    let outcome = timeout_at(until, answer).await.map_err(|_| CallError::TimedOut)?;
    Ok(outcome.map_err(|_| CallError::OutcomeUnknown)??)
}

impl From<Failure> for GroupError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Gone => Self::NoMember,
            Failure::Error(code, text) => CallError::from_code(code, &text).into(),
        }
    }
}
