//! Bulk requests: start, stop or revive many birds with one call, with an outcome for each.
//!
//! - `result`: the outcome of each name.
//! - `window`: sends many requests to the nest's core, a limited number at a time.

mod result;
mod window;

use std::collections::HashMap;
use std::fmt;
use std::future::IntoFuture;
use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{BirdName, Input, SpeciesId};

pub use crate::api::bulk::result::{Outcomes, SomeFailed};
use crate::api::bulk::window::{Completion, ask_all};
use crate::api::placement::labelled;
use crate::api::request::{Request, ReviveAll, StopMany};
use crate::base::error::RequestError;
use crate::base::runtime::tasks::BoxFuture;
use crate::cluster::control::DEADLINE;
use crate::engine::bird::Bird;
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::flock::Flock;
use crate::engine::versions::downgrade;

/// [`Flock::revive_all`] reads the list of birds in pages of this size.
const PAGE: usize = 1024;

/// A request to start many birds, made by [`Flock::start_many`]. It does nothing until it is
/// awaited.
#[must_use = "a request does nothing until it is awaited"]
pub struct StartMany<B: Bird> {
    flock: Flock,
    birds: NameList<Bytes>,
    within: Duration,
    labels: Vec<String>,
    roll_back: bool,
    species: PhantomData<fn() -> B>,
}

/// The names of a bulk request. A name that is given twice is requested once.
struct NameList<T> {
    /// All names in input order. Each has an index into `requests`, or an error if the name is
    /// invalid or its arguments can't be encoded.
    names: Vec<(String, Result<usize, RequestError>)>,
    requests: Vec<(BirdName, T)>,
}

impl<T> NameList<T> {
    fn new(names: impl Iterator<Item = (String, Result<T, RequestError>)>) -> Self {
        let mut seen = HashMap::with_capacity(names.size_hint().0);
        let mut requests = Vec::with_capacity(names.size_hint().0);
        let names = names.map(|(name, data)| {
            let bird = BirdName::new(&name).map_err(RequestError::from);
            let request = bird.and_then(|bird| {
                let data = data?;
                Ok(*seen.entry(bird).or_insert_with_key(|bird| {
                    requests.push((bird.clone(), data));
                    requests.len() - 1
                }))
            });
            (name, request)
        });
        Self { names: names.collect(), requests }
    }
}

impl NameList<Bytes> {
    /// Replaces requests with errors. `errors` has the order of the requests, and may be shorter.
    fn without(self, errors: &[Option<RequestError>]) -> Self {
        if errors.iter().all(Option::is_none) {
            return self;
        }
        let args = |at: usize| match errors.get(at) {
            Some(Some(error)) => Err(error.clone()),
            _ => Ok(self.requests[at].1.clone()),
        };
        Self::new(self.names.into_iter().map(|(name, request)| (name, request.and_then(args))))
    }
}

/// Builds the outcome for each name. `completions` holds the result of each request.
///
/// A name can occur several times, but has only one request. If that request succeeded, the first
/// occurrence gets the outcome from `found`, and each duplicate gets the error from `repeated`.
fn outcomes<T>(
    names: Vec<(String, Result<usize, RequestError>)>,
    completions: &[Completion],
    found: impl Fn(&str) -> Result<T, RequestError>,
    repeated: impl Fn(&str) -> RequestError,
) -> Outcomes<T> {
    // Requests are numbered in the order in which their names first occur. So `at == next` marks
    // the first occurrence of a name, and `at < next` marks a duplicate.
    let mut next = 0;
    let outcome = |(name, request): (String, Result<usize, RequestError>)| {
        let outcome = request.and_then(|at| {
            let is_first = at == next;
            next += usize::from(is_first);
            match &completions[at].outcome {
                Err(error) if is_first || *error != RequestError::RolledBack => Err(error.clone()),
                _ if is_first => found(&name),
                _ => Err(repeated(&name)),
            }
        });
        (name, outcome)
    };
    Outcomes::new(names.into_iter().map(outcome).collect())
}

impl<B: Bird> StartMany<B> {
    /// Sets how long to wait for all birds together. Default: 10 s.
    pub const fn deadline(mut self, within: Duration) -> Self {
        self.within = within;
        self
    }

    /// Runs these birds only on nests with this [label](crate::Builder::label).
    pub fn on(mut self, label: impl Into<String>) -> Self {
        self.labels.push(label.into());
        self
    }

    /// Rolls the batch back if any bird fails to start. The birds that this call has already
    /// started are stopped, and the remaining ones aren't started. The rollback gets a fresh
    /// timeout of the same length as the original one.
    ///
    /// The outcome of each bird says what happened to it:
    ///
    /// - [`RolledBack`](RequestError::RolledBack): the bird was stopped, or its start didn't begin.
    /// - [`Withdrawn`](RequestError::Withdrawn): the start timed out and was cancelled. The bird
    ///   doesn't run.
    /// - [`NotRolledBack`](RequestError::NotRolledBack): the bird was started and couldn't be
    ///   stopped. It may still run.
    /// - Any other error: this start failed and triggered the rollback.
    ///
    /// A bird that existed before is never stopped. Neither is a bird that another caller has
    /// started under the same name in the meantime.
    ///
    /// This isn't a transaction. Other callers can use the birds until they are stopped. If this
    /// nest dies or the future is dropped, nothing is rolled back. A bird that can't be reached,
    /// because of a partition or a frozen nest, keeps running.
    pub const fn or_roll_back(mut self) -> Self {
        self.roll_back = true;
        self
    }

    async fn run(self) -> Outcomes<BirdRef<B>> {
        let Self { flock, birds, within, roll_back, labels, .. } = self;
        let taken = flock.check_names::<B, _>(&birds.requests).await;
        let NameList { names, requests } = birds.without(&taken);
        // With `roll_back`, one bad entry fails the whole batch before any bird is started. An
        // entry is bad if its name is invalid or repeated, or if its arguments can't be encoded.
        // Such entries get no request of their own, so there are then fewer requests than names.
        let completions = if let Err(error) = labelled(Bytes::new(), &labels) {
            vec![Completion::of(Err(error)); requests.len()]
        } else if roll_back && requests.len() < names.len() {
            vec![Completion::of(Err(RequestError::RolledBack)); requests.len()]
        } else {
            let requests = requests
                .into_iter()
                .map(|(name, args)| (name, flock_proto::with_labels(args, &labels)))
                .collect();
            let start = |req, deadline, (name, args)| {
                let species = SpeciesId::of(B::SPECIES);
                Input::Start { req, name, species, args, or_get: false, deadline }
            };
            let size = |(_, args): &(_, flock_proto::Arguments)| args.size();
            let mut completions = ask_all(&flock, within, requests, size, start, roll_back).await;
            if roll_back && completions.iter().any(|completion| completion.outcome.is_err()) {
                undo(&flock, within, &names, &mut completions).await;
            }
            completions
        };
        flock.check_labels::<B>(
            &labels,
            completions.iter().filter_map(|completion| completion.outcome.as_ref().err()),
        );
        let labels: Vec<_> = labels.iter().map(String::as_str).collect();
        let repeated = |name: &str| RequestError::AlreadyExists {
            species: Some(B::SPECIES.into()),
            nest: flock.nest_for::<B>(name, &labels).unwrap_or_else(|_| flock.plane().name.clone()),
        };
        outcomes(names, &completions, |name| Ok(flock.bird(name)?), repeated)
    }
}

/// Rolls back the start requests that succeeded. Also rolls back those that timed out, because they
/// may still succeed. `starts[i]` must be the result for `names[i]`.
async fn undo(
    flock: &Flock,
    within: Duration,
    names: &[(String, Result<usize, RequestError>)],
    starts: &mut [Completion],
) {
    let may_run = |completion: &Completion| {
        matches!(completion.outcome, Ok(()) | Err(RequestError::TimedOut))
    };
    let begun = names.iter().zip(starts).filter(|(_, start)| may_run(start));
    let begun = begun.filter_map(|((name, _), start)| {
        // Never fails: the name was validated before its start request was sent.
        let name = BirdName::new(name).ok()?;
        Some(((name, start.req), start))
    });
    let (requests, starts): (Vec<_>, Vec<_>) = begun.unzip();
    let undo = |req, deadline, (name, start)| Input::Undo { req, start, name, deadline };
    let completions = ask_all(flock, within, requests, |_| 0, undo, false).await;
    for (start, completion) in starts.into_iter().zip(completions) {
        let ran = start.outcome.is_ok();
        start.outcome = Err(match completion.outcome {
            Ok(()) | Err(RequestError::NoSuchBird) if ran => RequestError::RolledBack,
            Ok(()) | Err(RequestError::NoSuchBird) => RequestError::Withdrawn,
            Err(error) if ran => RequestError::NotRolledBack(Box::new(error)),
            // The start request timed out and couldn't be rolled back. `TimedOut` tells the caller
            // that the bird may still start.
            Err(_) => RequestError::TimedOut,
        });
    }
}

/// # Starting and stopping many birds
impl Flock {
    /// Starts many birds, and returns the outcome of each. Ten thousand birds take a fraction of a
    /// second, because their requests are sent together.
    ///
    /// ```
    /// # use actix::prelude::*;
    /// # use flock_actix::birds::{Bird, Hatching}; use flock_actix::{Flock, bird};
    /// # struct Ticker;
    /// # impl Actor for Ticker { type Context = Context<Self>; }
    /// # impl Bird for Ticker {
    /// #     type Args = u32;
    /// #     async fn hatch(_: u32, _: &Hatching) -> anyhow::Result<Self> { Ok(Ticker) }
    /// # }
    /// # bird!(Ticker as "ticker" {});
    /// # #[actix::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let flock = Flock::builder("zoo").species::<Ticker>().local().await?;
    /// // Get all references, or one error that names a failed bird and the cause.
    /// let users = (1..=1000).map(|n| (format!("user-{n}"), n));
    /// let tickers = flock.start_many::<Ticker>(users).await.into_result()?;
    /// assert_eq!(tickers.len(), 1000);
    ///
    /// // Or look at each outcome.
    /// let outcomes = flock.start_many::<Ticker>([("user-1000", 1000), ("user-1001", 1001)]).await;
    /// for (name, why) in outcomes.failed() {
    ///     println!("{name}: {why}"); // user-1000 exists already
    /// }
    /// assert_eq!(outcomes.ok().count(), 1);
    ///
    /// // Or stop the birds that were started if any other start fails.
    /// let more = [("user-1001", 1001), ("user-1002", 1002)];
    /// assert!(!flock.start_many::<Ticker>(more).or_roll_back().await.all_ok());
    /// assert!(!flock.alive("user-1002").await?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The deadline, 10 s by default, applies to all birds together. Set a longer one for hundreds
    /// of thousands of names, or for slow hatches. Dropping the future doesn't stop birds that have
    /// already started, and requests in flight may still succeed.
    ///
    /// # Errors
    /// Each bird has an outcome of its own, with the errors of [`start`](Self::start). An invalid
    /// name, or arguments that can't be encoded, affect only that bird. A name that is given twice
    /// is started once, with the arguments given first. If the bird starts, the duplicate gets
    /// [`AlreadyExists`](RequestError::AlreadyExists). Otherwise both get the same error.
    pub fn start_many<B: Bird>(
        &self,
        birds: impl IntoIterator<Item = (impl Into<String>, B::Args)>,
    ) -> StartMany<B> {
        let birds = NameList::new(birds.into_iter().map(|(name, args)| {
            let args = downgrade::encode(B::SPECIES, &args);
            (name.into(), args.map_err(RequestError::NotEncodable))
        }));
        StartMany {
            flock: self.clone(),
            birds,
            within: DEADLINE,
            roll_back: false,
            labels: Vec::new(),
            species: PhantomData,
        }
    }

    /// Stops many birds, and returns the outcome of each. The requests are sent together.
    ///
    /// # Errors
    /// Each bird has an outcome of its own, with the errors of [`stop`](Self::stop). A name that is
    /// given twice is stopped once. If the bird stops, the duplicate gets
    /// [`NoSuchBird`](RequestError::NoSuchBird). Otherwise both get the same error.
    pub fn stop_many(&self, names: impl IntoIterator<Item = impl Into<String>>) -> StopMany {
        let flock = self.clone();
        let NameList { names, requests } =
            NameList::new(names.into_iter().map(|name| (name.into(), Ok(()))));
        Request::new(|within| async move {
            let birds: Vec<_> = requests.iter().map(|(name, ())| name.clone()).collect();
            let within = flock.await_casts(&birds, within).await;
            let stop = |req, deadline, (name, ())| Input::Stop { req, name, deadline };
            let completions = match flock.stop_with_store(&requests, within).await {
                Some(outcomes) => outcomes.into_iter().map(Completion::of).collect(),
                None => ask_all(&flock, within, requests, |_| 0, stop, false).await,
            };
            outcomes(names, &completions, |_| Ok(()), |_| RequestError::NoSuchBird)
        })
    }

    /// Restarts all crash-looping (*grounded*) birds that this nest knows of, and returns the outcome of each.
    ///
    /// # Errors
    /// Each bird has an outcome of its own, with the errors of [`revive`](Self::revive).
    pub fn revive_all(&self) -> ReviveAll {
        let flock = self.clone();
        Request::new(|within| async move {
            let mut grounded = Vec::new();
            let mut page = flock.birds(None, PAGE).await;
            while let Some(last) = page.last().map(|bird| bird.name.clone()) {
                let birds = page.into_iter().filter(|bird| bird.grounded.is_some());
                grounded.extend(birds.map(|bird| (bird.name.to_string(), Ok(()))));
                page = flock.birds(Some(last.as_str()), PAGE).await;
            }
            let NameList { names, requests } = NameList::new(grounded.into_iter());
            let revive = |req, deadline, (name, ())| Input::Revive { req, name, deadline };
            let mut completions = ask_all(&flock, within, requests, |_| 0, revive, false).await;
            for completion in &mut completions {
                // Another caller has revived the bird already, so this isn't an error.
                if completion.outcome == Err(RequestError::NotGrounded) {
                    completion.outcome = Ok(());
                }
            }
            outcomes(names, &completions, |_| Ok(()), |_| RequestError::NotGrounded)
        })
    }
}

impl<B: Bird> IntoFuture for StartMany<B> {
    type Output = Outcomes<BirdRef<B>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl<B: Bird> fmt::Debug for StartMany<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StartMany").field("names", &self.birds.names.len()).finish_non_exhaustive()
    }
}
