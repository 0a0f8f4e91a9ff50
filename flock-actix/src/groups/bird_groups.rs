//! How a bird joins a group.

use std::sync::Arc;

use actix::{AsyncContext, Context, Recipient, WeakRecipient};
use bytes::Bytes;
use flock_proto::{BirdName, SpeciesId};

use crate::base::error::{CallError, GroupError};
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::bird_entry::BirdPhase;
use crate::cluster::delivery::ending::Ending;
use crate::cluster::delivery::recipients::endpoints::Terms;
use crate::cluster::delivery::recipients::endpoints::{Destination, PendingAnswer};
use crate::cluster::delivery::recipients::groups::handover;
use crate::cluster::delivery::recipients::groups::memberships::{BirdState, Membership};
use crate::cluster::delivery::recipients::groups::wire::BirdMethod;
use crate::cluster::delivery::recipients::wire::GroupName;
use crate::engine::bird::fields::FromHatching;
use crate::engine::bird::{Awake, FenceHandle, HatchWhy, Hatching, Hears, KeepAwake, Wire};
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::calls::recipient::BirdRecipient;
use crate::groups::message_type::message_type;
use crate::recipient::local_actor::encode;
use crate::recipient::mailbox_key::mailbox_key;

/// Lets a bird join [groups](crate::groups). Get it from [`Hatching::groups`], and keep it in the bird.
///
/// **Join in `started`,** which runs again after a crash and a move. The next instance then continues the membership.
/// If it doesn't join there, the membership ends.
///
/// | event | the bird's broadcasts |
/// |---|---|
/// | a crash | They wait in its mailbox. |
/// | a move | It gets each once, and in its sender's order. They wait until the new instance has started, so a later call may overtake them. |
/// | the death of its nest | It misses them until it has hatched on another nest, which needs no call. |
/// | a partition | Each instance gets those of its side. A move during a heal or another fault may lose or repeat some. |
///
/// A move waits up to a minute for the new instance. A leaving nest gives up earlier if its
/// [`leave_timeout`](crate::Builder::leave_timeout) is nearly over. The nest then warns, and the bird misses the
/// broadcasts until it has started.
///
/// A member doesn't fall asleep. But after all nests were down, a durable bird joins only when something wakes it.
/// The same holds if its nest dies or is cut off within moments of the join, before another nest has heard of that.
///
/// The group's messages reach the bird as any call does. So a durable bird answers after its commit.
///
/// ```
/// use actix::prelude::*;
/// use flock_actix::birds::{Bird, Hatching};
/// use flock_actix::groups::BirdGroups;
///
/// #[derive(Message, serde::Serialize, serde::Deserialize)]
/// #[rtype(result = "()")]
/// struct Announce(String);
///
/// struct Room(BirdGroups);
///
/// flock_actix::bird!(Room as "room" { Announce });
///
/// impl Bird for Room {
///     type Args = ();
///     async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
///         Ok(Room(bird.groups()))
///     }
/// }
///
/// impl Actor for Room {
///     type Context = Context<Self>;
///     fn started(&mut self, ctx: &mut Context<Self>) {
///         self.0.join::<Announce>("rooms", ctx).expect("a nest has fewer than 50,000 rooms");
///     }
/// }
///
/// impl Handler<Announce> for Room {
///     type Result = ();
///     fn handle(&mut self, Announce(text): Announce, _: &mut Context<Self>) {
///         println!("{text}");
///     }
/// }
/// # fn main() {}
/// ```
#[derive(Clone, Debug)]
pub struct BirdGroups {
    plane: Arc<DataPlane>,
    bird: BirdName,
    awake: Awake,
    fence: FenceHandle,
    /// Whether an earlier instance may have been a member on another nest.
    may_have_moved: bool,
}

impl Hatching {
    /// Returns a handle that lets the bird join groups.
    pub fn groups(&self) -> BirdGroups {
        BirdGroups {
            plane: self.entry.home.clone(),
            bird: self.name().clone(),
            awake: self.awake(),
            fence: self.fence(),
            may_have_moved: !matches!(self.why, HatchWhy::Start | HatchWhy::Wake),
        }
    }
}

#[diagnostic::do_not_recommend]
impl FromHatching for BirdGroups {
    const IS_PLAIN: bool = false;

    fn from_hatching(bird: &Hatching) -> anyhow::Result<Self> {
        Ok(bird.groups())
    }
}

impl BirdGroups {
    /// Makes this instance of the bird a member of a group, unless it is one.
    ///
    /// # Errors
    /// The name is invalid, a [limit](GroupError::Full) is reached, the group has another type of the
    /// [same name](GroupError::SameName), or this nest is shut down.
    pub fn join<M: Wire>(
        &self,
        group: &str,
        ctx: &Context<impl Hears<M>>,
    ) -> Result<(), GroupError> {
        let instance: Recipient<M> = ctx.address().recipient();
        let membership = Membership {
            group: GroupName::new(group)?,
            message_type: message_type::<M>(&self.plane),
            key: mailbox_key(&instance),
            bird: Some(Box::new(self.state::<M, _>(ctx))),
            actor: Arc::new(self.member(ctx, &instance)),
        };
        handover::join(&self.plane, membership)
    }

    /// Ends a membership. Returns whether the bird was a member.
    ///
    /// In the `stopped` of a move, this changes nothing, so the next instance misses no broadcast.
    pub fn leave<M: Wire>(&self, group: &str, ctx: &Context<impl Hears<M>>) -> bool {
        let key = mailbox_key::<M>(&ctx.address().recipient());
        let memberships = &self.plane.recipients.memberships;
        GroupName::new(group).is_ok_and(|group| match Ending::current() {
            Some(Ending::Move) => memberships.contains(&group, key),
            _ => memberships.leave(&group, key),
        })
    }

    fn state<M: Wire, B: Hears<M>>(&self, _: &Context<B>) -> BirdState {
        let method = BirdMethod { species: SpeciesId::of(B::SPECIES).0, message: B::ID.0 };
        let entry = self.plane.table.find(self.bird.as_str(), self.bird.hash64());
        let is_starting = entry.is_some_and(|entry| {
            matches!(entry.phase(), BirdPhase::Hatching | BirdPhase::Retrying(_))
        });
        let follows_another = self.may_have_moved && is_starting;
        BirdState::new(self.bird.clone(), method, self.fence.now().0, follows_another)
    }

    fn member<M: Wire, B: Hears<M>>(
        &self,
        _: &Context<B>,
        instance: &Recipient<M>,
    ) -> BirdMember<M> {
        let bird = BirdRef::<B>::new(self.bird.clone(), Some(self.plane.clone())).recipient();
        BirdMember { bird, instance: instance.downgrade(), _awake: self.awake.keep() }
    }
}

struct BirdMember<M: Wire> {
    bird: BirdRecipient<M>,
    /// Only tells whether the instance still runs. It is weak, or each move would wait for the held address.
    instance: WeakRecipient<M>,
    _awake: KeepAwake,
}

/// A message that this build can't read whole is passed on undecoded, so that the bird can move to a build that can.
impl<M: Wire> Destination for BirdMember<M> {
    fn is_connected(&self) -> bool {
        self.instance.upgrade().is_some_and(|instance| instance.connected())
    }

    fn cast(&self, plane: &Arc<DataPlane>, message: &[u8]) -> Result<(), CallError> {
        match plane.decode_offer(message) {
            Some(message) => self.bird.do_send(message),
            None => self.bird.untyped(plane).cast_encoded(plane, message),
        }
        Ok(())
    }

    fn call(
        &self,
        plane: &Arc<DataPlane>,
        message: &[u8],
        terms: Terms,
    ) -> Result<PendingAnswer, CallError> {
        let within =
            if let Terms::Within(within) = terms { within } else { plane.settings.call_deadline };
        let Some(decoded) = plane.decode_offer(message) else {
            let as_it_is = |_: &_, answer: &[u8]| Ok(Bytes::copy_from_slice(answer));
            let answer = self.bird.untyped(plane).call_encoded(plane, message, within, as_it_is);
            return Ok(PendingAnswer::OfBird(Box::pin(answer)));
        };
        let answer = self.bird.send(decoded).deadline(within).at_once();
        let plane = plane.clone();
        Ok(PendingAnswer::OfBird(Box::pin(async move { encode(&plane, answer.await?) })))
    }
}
