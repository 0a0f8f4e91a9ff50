//! The handles of a group and of its members.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use actix::Recipient;
use bytes::Bytes;
use flock_proto::{BirdName, NameError, NestName};

use crate::base::error::GroupError;
use crate::cluster::delivery::payloads::DecodeAs;
use crate::cluster::delivery::recipients::groups::memberships::Membership;
use crate::cluster::delivery::recipients::groups::wire::Listing;
use crate::cluster::delivery::recipients::lose_cast;
use crate::cluster::delivery::recipients::wire::GroupName;
use crate::engine::bird::Wire;
use crate::engine::flock::Flock;
use crate::groups::message_type::message_type;
use crate::groups::operations::AnyGroup;
use crate::groups::request::GroupRequest;
use crate::recipient::local_actor::{LocalActor, encode};
use crate::recipient::mailbox_key::mailbox_key;

/// Longer than the flock needs to declare a silent nest dead.
const LIST_WITHIN: Duration = Duration::from_secs(15);

/// The actors and birds on all nests that have joined under one name for the message `M`. Get it from
/// [`Flock::group`]. The [module](crate::groups) has an example.
pub struct Group<M> {
    any: AnyGroup,
    message: PhantomData<fn(M)>,
}

/// # Groups of actors
impl Flock {
    /// Returns a handle to the [group](crate::groups) with this name. This method sends nothing.
    ///
    /// # Errors
    /// The name must have 1 to 255 bytes, and no control characters.
    pub fn group<M: Wire>(&self, name: &str) -> Result<Group<M>, NameError> {
        let (plane, name) = (self.plane().clone(), GroupName::new(name)?);
        let any = AnyGroup { message_type: message_type::<M>(&plane), plane, name };
        Ok(Group { any, message: PhantomData })
    }
}

impl<M: Wire> Group<M> {
    /// Makes an actor a member, unless it is one. The group keeps it running until it stops itself or leaves.
    ///
    /// A bird joins through [`BirdGroups`](crate::groups::BirdGroups) instead. The membership belongs to this nest, even
    /// if the recipient has come from another, so let each actor join where it runs.
    ///
    /// # Errors
    /// [`GroupError::Full`], [`GroupError::SameName`], or this nest is shut down.
    pub fn join(&self, actor: Recipient<M>) -> Result<(), GroupError> {
        let AnyGroup { plane, name: group, message_type } = self.any.clone();
        let key = mailbox_key(&actor);
        let actor = LocalActor::shared(actor);
        let membership = Membership { group, message_type, key, bird: None, actor };
        plane.recipients.memberships.join(&plane, membership).map(drop)
    }

    /// Ends a membership on this nest. Returns whether the actor was a member.
    pub fn leave(&self, actor: &Recipient<M>) -> bool {
        self.any.plane.recipients.memberships.leave(&self.any.name, mailbox_key(actor))
    }

    /// Asks all nests for their members, which are sorted by their nests' names.
    ///
    /// If a nest is silent, this waits until the flock has declared it dead. So the default deadline is 15 s.
    ///
    /// # Errors
    /// A nest that is still a member hasn't answered in time.
    pub fn members(&self) -> GroupRequest<Vec<Member<M>>> {
        let group = self.clone();
        let request = GroupRequest::new(&self.any, move |until| async move {
            let members = group.any.members(until).await?.into_iter();
            Ok(members.map(|(nest, listed)| group.member(nest, listed)).collect())
        });
        request.without_call().deadline(LIST_WITHIN)
    }

    /// Sends a message to all members, without waiting for answers. It crosses the network once for each nest.
    ///
    /// Each member gets the broadcasts of one sender in order. A nest that the flock has declared dead gets none.
    ///
    /// In a durable bird or a transaction, it [waits for the commit](crate::calls::send_now), as a cast does.
    pub fn broadcast(&self, message: M) {
        if let Some(message) = self.encode_cast(message) {
            self.any.broadcast(message);
        }
    }

    /// Calls all members at the same time, and returns what they have answered by the deadline. The message
    /// crosses the network once for each nest, and once more for each bird that is moving.
    ///
    /// # Errors
    /// The message can't be encoded, or this nest is shut down. The failures of members are in the [`Answers`].
    pub fn call_all(&self, message: M) -> GroupRequest<Answers<M>> {
        let group = self.clone();
        let message = encode(&self.any.plane, message);
        GroupRequest::new(&self.any, move |until| async move {
            let mut all = Answers { members: Vec::new(), silent_nests: Vec::new() };
            for (nest, answers) in group.any.call_all(message?, until).await {
                let Some(answers) = answers else {
                    all.silent_nests.push(nest);
                    continue;
                };
                for (listed, answer) in answers {
                    all.members.push((group.member(nest.clone(), listed), group.decode(answer)));
                }
            }
            Ok(all)
        })
    }

    /// Calls the member with the fewest of this nest's `call_one` in progress. Among those, members take turns. A new
    /// member gets its share after a second.
    ///
    /// If the chosen member has left, another one gets the call. If there is none, the call waits for one.
    ///
    /// During a deploy, the call goes to a member whose build reads the whole message, if there is one.
    ///
    /// # Errors
    /// [`GroupError::NoMember`] at the deadline, or the error of the call. A call that a member may have handled isn't
    /// repeated.
    pub fn call_one(&self, message: M) -> GroupRequest<M::Result> {
        let group = self.clone();
        let message = encode(&self.any.plane, message);
        GroupRequest::new(&self.any, move |until| async move {
            group.decode(group.any.call_one(message?, until).await)
        })
    }

    fn member(&self, nest: NestName, listed: Listing) -> Member<M> {
        Member { group: self.clone(), nest, listed }
    }

    fn encode_cast(&self, message: M) -> Option<Bytes> {
        encode(&self.any.plane, message).map_err(|error| lose_cast(&self.any.plane, &error)).ok()
    }

    fn decode(&self, answer: Result<Bytes, GroupError>) -> Result<M::Result, GroupError> {
        Ok(self.any.plane.decode(DecodeAs::OtherAnswer, &answer?)?)
    }
}

/// A member of a [`Group`], from its join until it leaves.
pub struct Member<M> {
    group: Group<M>,
    nest: NestName,
    listed: Listing,
}

impl<M: Wire> Member<M> {
    /// Returns the name of the member's nest.
    pub const fn nest(&self) -> &NestName {
        &self.nest
    }

    /// Returns the member's name, if it is a bird.
    pub const fn bird(&self) -> Option<&BirdName> {
        self.listed.bird.as_ref()
    }

    /// Calls this member.
    ///
    /// # Errors
    /// [`GroupError::NoMember`] if it has left, or the error of the call.
    pub fn send(&self, message: M) -> GroupRequest<M::Result> {
        let Self { group, nest, listed } = self.clone();
        let message = encode(&group.any.plane, message);
        GroupRequest::new(&self.group.any, move |until| async move {
            group.decode(group.any.call(&nest, &listed, message?, until).await)
        })
    }

    /// Sends a message without waiting for an answer. It vanishes if the member has left.
    pub fn do_send(&self, message: M) {
        if let Some(message) = self.group.encode_cast(message) {
            self.group.any.cast(&self.nest, &self.listed, message);
        }
    }
}

/// The outcome of one member's call.
type Answer<M> = Result<<M as actix::Message>::Result, GroupError>;

/// The result of [`Group::call_all`].
#[non_exhaustive]
pub struct Answers<M: Wire> {
    /// Each member, with its answer or its error.
    pub members: Vec<(Member<M>, Answer<M>)>,
    /// The nests that were asked for their members, and haven't answered. Their members weren't called.
    pub silent_nests: Vec<NestName>,
}

impl<M> Clone for Group<M> {
    fn clone(&self) -> Self {
        Self { any: self.any.clone(), message: PhantomData }
    }
}

impl<M> Clone for Member<M> {
    fn clone(&self) -> Self {
        Self { group: self.group.clone(), nest: self.nest.clone(), listed: self.listed.clone() }
    }
}

impl<M> PartialEq for Member<M> {
    fn eq(&self, other: &Self) -> bool {
        self.listed.id == other.listed.id
    }
}

impl<M> Eq for Member<M> {}

impl<M> fmt::Debug for Group<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Group({:?})", self.any.name.as_str())
    }
}

impl<M> fmt::Debug for Member<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut member = f.debug_struct("Member");
        member.field("nest", &self.nest).field("bird", &self.listed.bird).finish_non_exhaustive()
    }
}

impl<M: Wire<Result: fmt::Debug>> fmt::Debug for Answers<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut answers = f.debug_struct("Answers");
        answers.field("members", &self.members).field("silent_nests", &self.silent_nests).finish()
    }
}
