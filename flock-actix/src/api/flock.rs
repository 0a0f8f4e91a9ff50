//! The methods of [`Flock`] that start, stop and find birds.

use std::time::Duration;

use actix::Addr;
use flock_proto::{Answer, BirdName, Input, NameError, ReqId, SpeciesId, Time};

use crate::api::builder::Builder;
use crate::api::placement::labelled;
use crate::api::request::{Request, Start, StartOrGet};
use crate::base::error::RequestError;
use crate::engine::bird::Bird;
use crate::engine::bird::by_id::{AsId, ById, name_of};
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::flock::Flock;
use crate::engine::flock::router::Router;
use crate::engine::versions::downgrade;

/// # Creating a nest
impl Flock {
    /// Configures a nest. `flock` is the name of the flock, and must be the same for all of its
    /// nests.
    pub fn builder(flock: &str) -> Builder {
        Builder::new(flock)
    }
}

/// # Calling birds
impl Flock {
    /// Returns a reference to the bird with this id, which may be borrowed. This method sends
    /// nothing. The first call starts the bird: see [`ById`].
    ///
    /// # Errors
    /// - [`UnstableId`](NameError::UnstableId): the id's text changes or is refused when it is
    ///   parsed.
    /// - The prefix and the id aren't a valid name, as in [`bird`](Self::bird).
    pub fn by_id<B: ById>(&self, id: impl AsId<B::Args>) -> Result<BirdRef<B>, NameError> {
        self.bird(&name_of::<B>(&id)?)
    }

    /// Returns a reference to the bird of this name. This method sends nothing and doesn't check
    /// whether the bird exists. A call to a missing bird starts it if the species implements
    /// [`OnDemand`](crate::birds::OnDemand), and otherwise fails with
    /// [`CallError::NoSuchBird`](crate::calls::CallError::NoSuchBird).
    ///
    /// # Errors
    /// The text isn't a valid name: empty, longer than 255 bytes, or with control characters.
    pub fn bird<B: Bird>(&self, name: &str) -> Result<BirdRef<B>, NameError> {
        BirdRef::find(name, self.plane())
    }

    /// Returns the address of the actor that accepts [`Call`](crate::Call) and
    /// [`Cast`](crate::Cast). Store it rather than calling this for each message: cloning an actix
    /// `Addr` allocates twice. Once the nest is shut down, the address is closed.
    pub fn router(&self) -> Addr<Router> {
        self.parts().router.clone()
    }
}

/// # Starting and stopping birds
impl Flock {
    /// Starts a bird on the nest that the hash ring picks. Nests that can't run the bird are
    /// skipped.
    ///
    /// Await the returned request. It resolves after the bird has hatched and two nests have
    /// registered it (one, in a single-nest flock). From then on, the bird can be called from every
    /// nest, unless a partition is in the way. Every nest stores `args` for as long as the bird
    /// exists, so keep them small.
    ///
    /// # Errors
    /// - [`AlreadyExists`](RequestError::AlreadyExists): the name is taken by a bird of any
    ///   species.
    /// - [`HatchFailed`](RequestError::HatchFailed): the first hatch failed. The name is free
    ///   again.
    /// - [`TimedOut`](RequestError::TimedOut): the deadline passed, 10 s unless set. The bird may
    ///   still start.
    /// - [`UnknownSpecies`](RequestError::UnknownSpecies): the nest that owns the name doesn't know
    ///   the species, and no other nest can take the bird.
    /// - [`NoEligibleNest`](RequestError::NoEligibleNest): no nest has the labels that the bird needs.
    ///
    /// See [`RequestError`] for the other errors. Except for [`Closed`](RequestError::Closed), they
    /// mean that nothing has changed.
    pub fn start<B: Bird>(&self, name: &str, args: B::Args) -> Start<B> {
        let mut start = self.start_one::<B>(name, &args, false);
        Request::with_labels(|within, labels| async move {
            start.labels = labels;
            Ok(start.deadline(within).await?.0)
        })
    }

    /// Starts a bird as [`start`](Self::start) does, or returns the existing bird of this name and
    /// species. The `bool` is true if the bird is new. An existing bird keeps its own arguments.
    ///
    /// # Errors
    /// As for [`start`](Self::start). [`AlreadyExists`](RequestError::AlreadyExists) means that the
    /// existing bird is of another species.
    pub fn start_or_get<B: Bird>(&self, name: &str, args: B::Args) -> StartOrGet<B> {
        self.start_one(name, &args, true)
    }

    fn start_one<B: Bird>(&self, name: &str, args: &B::Args, or_get: bool) -> StartOrGet<B> {
        let (flock, name) = (self.clone(), BirdName::new(name));
        let args = downgrade::encode(B::SPECIES, args);
        Request::with_labels(move |within, labels| async move {
            let (name, args) =
                (name?, labelled(args.map_err(RequestError::NotEncodable)?, &labels)?);
            if let Some(taken) =
                flock.check_names::<B, ()>(&[(name.clone(), ())]).await.pop().flatten()
            {
                return Err(taken);
            }
            let (species, started) = (SpeciesId::of(B::SPECIES), name.clone());
            let start =
                move |req, deadline| Input::Start { req, name, species, args, or_get, deadline };
            match flock.core().ask(within, start).await? {
                // Made only now, so that a reference to a local bird leads straight to its mailbox.
                Answer::Started { fresh } => {
                    Ok((BirdRef::new(started, Some(flock.plane().clone())), fresh))
                }
                other => {
                    let error = flock.refusal(other);
                    flock.check_labels::<B>(&labels, [&error]);
                    Err(error)
                }
            }
        })
    }

    /// Stops a bird, whichever nest it runs on.
    ///
    /// Await the returned request. It resolves when the bird has ended and its name is free.
    ///
    /// The bird first handles the casts in its mailbox, including those that this nest has already sent, for up to 5 s.
    /// Calls behind the last cast fail with [`CallError::NoSuchBird`](crate::calls::CallError::NoSuchBird). Calls in
    /// progress have 5 s ([`Builder::drain_timeout`]) to finish, then they fail with
    /// [`CallError::Interrupted`](crate::calls::CallError::Interrupted).
    ///
    /// A [durable](crate::Stored) bird loses its reminders, but its state stays in the store for the
    /// next bird of this name. [`delete`](Self::delete) erases it. A sleeping durable bird hatches
    /// in order to be stopped, which only a nest with a store can make it do.
    ///
    /// # Errors
    /// [`NoSuchBird`](RequestError::NoSuchBird) if there is no bird of this name. After
    /// [`TimedOut`](RequestError::TimedOut) the bird may still be stopped. See [`RequestError`] for
    /// the other errors.
    pub fn stop(&self, name: &str) -> Request {
        let (flock, name) = (self.clone(), BirdName::new(name));
        Request::new(move |within| async move {
            let name = name?;
            let within = flock.await_casts(std::slice::from_ref(&name), within).await;
            match flock
                .stop_with_store(&[(name.clone(), ())], within)
                .await
                .and_then(|mut outcomes| outcomes.pop())
            {
                Some(stopped) => stopped,
                None => flock.stop_registered(name, within).await,
            }
        })
    }

    /// Restarts a crash-looping (*grounded*) bird now, without waiting for its [pause](crate::Builder::revive_after).
    ///
    /// Await the returned request. It resolves when the bird has hatched and can be called.
    ///
    /// # Errors
    /// - [`NotGrounded`](RequestError::NotGrounded): the bird isn't grounded.
    /// - [`HatchFailed`](RequestError::HatchFailed): the bird crashed again and is grounded again.
    /// - [`TimedOut`](RequestError::TimedOut): the deadline passed. The nest still tries to hatch
    ///   the bird.
    ///
    /// See [`RequestError`] for the other errors.
    pub fn revive(&self, name: &str) -> Request {
        let (flock, name) = (self.clone(), BirdName::new(name));
        Request::new(move |within| async move {
            let name = name?;
            flock.request(within, move |req, deadline| Input::Revive { req, name, deadline }).await
        })
    }

    /// Sends a request that has no return value, such as a request to stop a bird.
    pub(crate) async fn request(
        &self,
        within: Duration,
        make: impl FnOnce(ReqId, Time) -> Input + Send + 'static,
    ) -> Result<(), RequestError> {
        self.outcome(self.core().ask(within, make).await?)
    }

    /// Converts the core's answer into a `Result`, discarding any data that a success carries.
    pub(crate) fn outcome(&self, answer: Answer) -> Result<(), RequestError> {
        match answer {
            Answer::Started { .. }
            | Answer::Stopped
            | Answer::Revived
            | Answer::Weighed
            | Answer::Forgotten => Ok(()),
            other => Err(self.refusal(other)),
        }
    }

    /// Converts the core's answer to a failed request into an error.
    pub(crate) fn refusal(&self, answer: Answer) -> RequestError {
        match answer {
            Answer::AlreadyExists { species, nest } => {
                let species = self.plane().species(species).map(|species| species.name.into());
                RequestError::AlreadyExists { species, nest }
            }
            Answer::HatchFailed { reason } => RequestError::HatchFailed(reason),
            Answer::UnknownSpecies { nest } => RequestError::UnknownSpecies { nest },
            Answer::NoSuchBird => RequestError::NoSuchBird,
            Answer::NotGrounded => RequestError::NotGrounded,
            Answer::TimedOut => RequestError::TimedOut,
            Answer::Leaving => RequestError::Leaving,
            Answer::NoEligibleNest => RequestError::NoEligibleNest,
            Answer::NoOwner => RequestError::NoOwner,
            Answer::NoQuorum => RequestError::NoQuorum,
            Answer::NoSuchNest => RequestError::NoSuchNest,
            Answer::NestAlive => RequestError::NestAlive,
            other => {
                tracing::error!(
                    ?other,
                    "the core answered a request with an answer of another kind"
                );
                RequestError::Closed
            }
        }
    }
}
