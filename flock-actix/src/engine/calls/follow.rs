//! [`BirdRef::follow`] and its options.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use actix::Recipient;
use actix::prelude::SendError;
use flock_proto::SpeciesId;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use crate::base::error::{CallError, FollowError};
use crate::cluster::delivery::DataPlane;
use crate::engine::bird::{Hears, Publishes, Wire};
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::calls::callee::why_not_started;
use crate::engine::calls::following::decode_item;
use crate::engine::calls::following::{Follow, Following};
use crate::engine::calls::restriction;
use crate::engine::feeds::follower::{Reader, Request, User};
use crate::engine::feeds::wire::{MAX_USER, Presence, check_presence_size, encode_value, is_map};

impl<B: Publishes> BirdRef<B> {
    /// Follows the bird, from any nest. The answer to `message` is the follower's *snapshot*. After
    /// it come the events that the bird [publishes](crate::feeds::Feed::publish) once the message's handler
    /// has returned: in order, with no gap and no duplicate.
    ///
    /// After a crash, a move, a partition or a lag, Flock sends the message again, and the follower
    /// gets a new snapshot. So the message must be safe to repeat. If it panics then, the follower
    /// ends. The bird stays awake while it has followers.
    ///
    /// Await the request for a stream, or [forward](FollowRequest::forward_to) the items to an
    /// actor. See [`Feed`](crate::feeds::Feed) for an example.
    ///
    /// A snapshot that is an `Err` [refuses](FollowError::Refused) the follower, so the handler can check
    /// permissions. A refused follower gets no event, and doesn't become present. A bird that revokes a permission
    /// calls [`Feed::recheck_followers`](crate::feeds::Feed::recheck_followers).
    ///
    /// If the snapshot's handler returns a future, read the state before, and not within the future.
    ///
    /// # Errors
    /// A [`FollowError`] if the bird refuses the follower, if the feed can't take it, or if the first call fails.
    pub fn follow<M: Wire>(&self, message: M) -> FollowRequest<B, M>
    where
        B: Hears<M>,
    {
        FollowRequest { bird: self.clone(), message, presence: None, user: None }
    }
}

/// A follower that hasn't begun, made by [`BirdRef::follow`]. Set its options, then await it.
#[must_use = "a follower begins when this is awaited or forwarded"]
pub struct FollowRequest<B: Publishes, M> {
    bird: BirdRef<B>,
    message: M,
    presence: Option<(String, B::Presence)>,
    user: Option<String>,
}

impl<B: Publishes + Hears<M>, M: Wire> FollowRequest<B, M> {
    /// Makes the follower present: the bird and all its followers see this name, with this value.
    /// Several followers with one name are one entry, which has the value of the newest.
    ///
    /// The name has 1 to 255 bytes, and the encoded value at most 1 KiB.
    ///
    /// To change the value, follow again, and then drop the old follower. A name leaves the list 1 s after its
    /// last follower has ended.
    ///
    /// - Changes go out in batches, about every 60 ms. A new follower's own name comes with the next batch.
    /// - A name also leaves 1 s after its nest is known to be dead.
    /// - The list outlives moves, crashes and the death of the bird's nest, because the followers bring it to
    ///   the next instance. Until the first of them has arrived there, `feed.present()` is empty. Names that
    ///   don't come back leave 2 s after the last one that does.
    pub fn present_as(self, name: &str, value: B::Presence) -> Self {
        Self { presence: Some((name.into(), value)), ..self }
    }

    /// Lets the follower get the events that the bird [publishes to](crate::feeds::Feed::publish_to) this user.
    /// The name has 1 to 200 bytes. Take it from the session, and never from what the client says.
    ///
    /// A name in [`present_as`](Self::present_as) doesn't count, because people often choose that themselves.
    pub fn as_user(self, user: &str) -> Self {
        Self { user: Some(user.into()), ..self }
    }

    /// Follows a bird whose snapshot is a `Result`, and unwraps that: `board.follow(Cards { user }).while_ok().await??`.
    /// Each snapshot is the value inside the `Ok`, and the caller gets the `Err` with which the bird refuses it.
    ///
    /// # Errors
    /// The outer `Result` has the errors of [`follow`](BirdRef::follow). The inner one has the method's
    /// error for the first snapshot. If the method fails for a later snapshot, the stream ends with
    /// [`FollowError::Refused`].
    pub async fn while_ok<S, X>(
        self,
    ) -> Result<Result<Following<S, B::Event, B::Presence>, X>, FollowError>
    where
        M: actix::Message<Result = Result<S, X>>,
        S: DeserializeOwned + 'static,
        X: DeserializeOwned + 'static,
    {
        Following::started_while_ok::<B, X>(self.begin()?).await
    }

    /// Begins to follow, and sends the items to an actor, which may be a bird. A refusal arrives as
    /// [`Follow::End`]. If the actor's mailbox stays full, the follower lags, and gets a new snapshot.
    ///
    /// Keep the result in the actor, so that the follower ends with it.
    ///
    /// The items don't keep a following bird awake, unless it calls `Awake::touch`.
    pub fn forward_to(self, to: Recipient<Follow<M::Result, B::Event, B::Presence>>) -> Forwarding {
        let (guard, dropped) = oneshot::channel();
        match self.begin() {
            Ok(reader) => reader.plane().clone().spawn(async move {
                tokio::select! {
                    biased;
                    _ = dropped => {}
                    () = Self::forward(Following::new(Ok(reader), decode_item::<B, _, _, _>), to) => {}
                }
            }),
            Err(error) => to.do_send(Follow::End(error)),
        }
        Forwarding { _guard: guard }
    }

    async fn forward(mut following: FollowingOf<B, M>, to: Recipient<FollowOf<B, M>>) {
        while let Some(item) = following.next().await {
            let is_open = match to.try_send(item) {
                Ok(()) => true,
                Err(SendError::Full(item)) => to.send(item).await.is_ok(),
                Err(SendError::Closed(_)) => false,
            };
            if !is_open {
                return;
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    fn begin(self) -> Result<Reader, FollowError> {
        let (plane, request) = self.prepare()?;
        Ok(Reader::new(&plane, request))
    }

    #[cfg(feature = "ws")]
    pub(crate) const fn bird(&self) -> &BirdRef<B> {
        &self.bird
    }

    /// Checks the options, and returns the follower's call with the nest that makes it.
    pub(crate) fn prepare(self) -> Result<(Arc<DataPlane>, Request), FollowError> {
        let plane = self.bird.to.home().ok_or(CallError::Unbound)?;
        if B::DURABLE && !B::ONLY_READS {
            restriction::refuse_plain_call(self.bird.name())?;
        }
        if self.user.as_ref().is_some_and(|name| !(1..=MAX_USER).contains(&name.len())) {
            return Err(FollowError::BadUser);
        }
        let presence = self.presence.map(|(name, value)| {
            let value = encode_value(B::SPECIES, &value).map_err(|error| error.to_string())?;
            check_presence_size(&name, &value)?;
            Ok(Box::new(Presence { name, value, since: plane.now().as_micros() }))
        });
        let request = Request {
            bird: self.bird.name().clone(),
            species: const { SpeciesId::of(B::SPECIES) },
            why_not_started: (B::DEMAND.is_some() || B::DURABLE).then_some(why_not_started),
            message: B::ID,
            body: encode_value(B::SPECIES, &self.message)?,
            presence: presence.transpose().map_err(FollowError::BadPresence)?,
            is_snapshot_a_map: is_map::<M::Result>(),
            user: self.user.map(|name| Box::new(User { name, log: None, hears_signals: false })),
        };
        Ok((plane.clone(), request))
    }
}

type FollowOf<B, M> =
    Follow<<M as actix::Message>::Result, <B as Publishes>::Event, <B as Publishes>::Presence>;
type FollowingOf<B, M> =
    Following<<M as actix::Message>::Result, <B as Publishes>::Event, <B as Publishes>::Presence>;

impl<B: Publishes + Hears<M>, M: Wire> IntoFuture for FollowRequest<B, M> {
    type Output = Result<Following<M::Result, B::Event, B::Presence>, FollowError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(Following::new(self.begin(), decode_item::<B, _, _, _>).started())
    }
}

impl<B: Publishes, M> fmt::Debug for FollowRequest<B, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FollowRequest").field("bird", &self.bird).finish_non_exhaustive()
    }
}

/// A follower whose items go to an actor: see [`FollowRequest::forward_to`]. Dropping it ends the
/// follower.
#[derive(Debug)]
#[must_use = "dropping it ends the follower"]
pub struct Forwarding {
    _guard: oneshot::Sender<()>,
}
