//! [`Topic`], a bird that publishes whatever it is sent.

use std::marker::PhantomData;
use std::time::Duration;

use actix::{Actor, Context, Handler, Message, MessageResult};
use flock_proto::{MessageId, NameError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::base::error::CallError;
use crate::engine::bird::by_id::ById;
use crate::engine::bird::expansion::Probe;
use crate::engine::bird::{
    Bird, Chirp, Demand, Feed, Hatching, Hears, MessageHandler, Publishes, SpeciesInfo,
};
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::calls::follow::FollowRequest;
use crate::engine::flock::Flock;

/// The type of the events of a [`Topic`].
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no topics",
    note = "write `impl TopicEvent for {Self} {{ const PREFIX: &str = \"…/\"; }}`"
)]
pub trait TopicEvent: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The start of the birds' names, such as `news/`, as in [`ById::PREFIX`]. It is also the wire
    /// name of their species, so topics with different types of event never meet.
    const PREFIX: &'static str;
}

/// A species for publishing and subscribing by name, without a bird of your own. A topic is a bird on
/// demand that keeps nothing. It ends after 60 s without subscribers and events.
///
/// ```
/// use flock_actix::Flock;
/// use flock_actix::feeds::{Follow, Topic, TopicEvent};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct News(String);
///
/// impl TopicEvent for News {
///     const PREFIX: &str = "news/";
/// }
///
/// # #[actix::main]
/// # async fn main() -> anyhow::Result<()> {
/// let flock = Flock::builder("paper").species::<Topic<News>>().local().await?;
/// let mut sport = flock.topic::<News>("sport")?.subscribe().await?;
/// flock.topic("sport")?.publish(News("2:1".into())).await?;
/// assert!(matches!(sport.next().await, Some(Follow::Start { .. })));
/// assert!(matches!(sport.next().await, Some(Follow::Event(news)) if news.0 == "2:1"));
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Topic<E> {
    feed: Feed<Self>,
    event: PhantomData<fn(E)>,
}

/// # Topics
impl Flock {
    /// Returns a reference to the [`Topic`] with this name. This method sends nothing.
    ///
    /// # Errors
    /// The prefix and the name aren't a valid name of a bird, as in [`bird`](Self::bird).
    pub fn topic<E: TopicEvent>(&self, name: &str) -> Result<BirdRef<Topic<E>>, NameError> {
        self.by_id(name)
    }
}

impl<E: TopicEvent> BirdRef<Topic<E>> {
    /// Sends an event to the topic's subscribers. Resolves when the topic has passed it on.
    ///
    /// # Errors
    /// As for any call. An event that is larger than 1 MiB is [`CallError::NotEncodable`].
    pub async fn publish(&self, event: E) -> Result<(), CallError> {
        self.send(Publish(event)).await?.map_err(CallError::NotEncodable)
    }

    /// [Follows](Self::follow) the topic. Its snapshot is `()`, so each
    /// [`Start`](crate::feeds::Follow::Start) after the first only says that events may have been missed.
    pub fn subscribe(&self) -> FollowRequest<Topic<E>, Chirp> {
        self.follow(Chirp)
    }
}

#[derive(Serialize, Deserialize)]
struct Publish<E>(E);

impl<E> Message for Publish<E> {
    type Result = Result<(), String>;
}

impl<E: TopicEvent> Actor for Topic<E> {
    type Context = Context<Self>;
}

impl<E: TopicEvent> Bird for Topic<E> {
    type Args = String;

    async fn hatch(_: String, bird: &Hatching) -> anyhow::Result<Self> {
        Ok(Self { feed: bird.feed()?, event: PhantomData })
    }
}

impl<E: TopicEvent> ById for Topic<E> {
    const PREFIX: &'static str = E::PREFIX;
}

impl<E: TopicEvent> Publishes for Topic<E> {
    type Event = E;
    type Presence = ();
}

// `bird!` takes no type parameters, so the rest is what it would write.
impl<E: TopicEvent> SpeciesInfo for Topic<E> {
    const SPECIES: &'static str = E::PREFIX;
    const ID_PREFIX: Option<&'static str> = Some(E::PREFIX);
    const HANDLERS: &'static [MessageHandler<Self>] =
        &[MessageHandler::new::<Chirp>(), MessageHandler::new::<Publish<E>>()];
    const DEMAND: Option<Demand> = Probe::<Self>::DEMAND;
    const IDLE_AFTER: Option<Duration> = Some(Duration::from_secs(60));
}

impl<E: TopicEvent> Hears<Chirp> for Topic<E> {
    const NAME: &'static str = "flock.chirp";
    const ID: MessageId = MessageId::of(<Self as Hears<Chirp>>::NAME);
    const ANSWERS_AT_ONCE: bool = true;
}

impl<E: TopicEvent> Handler<Chirp> for Topic<E> {
    type Result = ();

    fn handle(&mut self, _: Chirp, _: &mut Context<Self>) {}
}

impl<E: TopicEvent> Hears<Publish<E>> for Topic<E> {
    const NAME: &'static str = "flock.publish";
    const ID: MessageId = MessageId::of(<Self as Hears<Publish<E>>>::NAME);
    const ANSWERS_AT_ONCE: bool = true;
}

impl<E: TopicEvent> Handler<Publish<E>> for Topic<E> {
    type Result = MessageResult<Publish<E>>;

    fn handle(&mut self, Publish(event): Publish<E>, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.feed.try_publish(&event).map_err(|error| error.to_string()))
    }
}
