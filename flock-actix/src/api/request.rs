//! [`Request`], the type of all requests that start, stop or revive birds.

use std::fmt;
use std::future::{Future, IntoFuture};
use std::time::Duration;

use crate::api::bulk::Outcomes;
use crate::base::error::RequestError;
use crate::base::runtime::tasks::BoxFuture;
use crate::cluster::control::DEADLINE;
use crate::engine::calls::bird_ref::BirdRef;

/// A request to start, stop or revive birds, made by a method of [`Flock`](crate::Flock) such as
/// [`stop`](crate::Flock::stop). It does nothing until it is awaited.
#[must_use = "a request does nothing until it is awaited"]
pub struct Request<T = Result<(), RequestError>> {
    within: Duration,
    /// The nest labels that the bird requires. Only used by requests that start a bird.
    pub(super) labels: Vec<String>,
    run: Run<T>,
}

type Run<T> = Box<dyn FnOnce(Duration, Vec<String>) -> BoxFuture<'static, T> + Send + Sync>;

/// A request to start a bird, made by [`Flock::start`](crate::Flock::start).
pub type Start<B> = Request<Result<BirdRef<B>, RequestError>>;

/// A request to start or find a bird, made by [`Flock::start_or_get`](crate::Flock::start_or_get).
/// The `bool` is true if the bird is new.
pub type StartOrGet<B> = Request<Result<(BirdRef<B>, bool), RequestError>>;

/// A request to stop many birds, made by [`Flock::stop_many`](crate::Flock::stop_many).
pub type StopMany = Request<Outcomes<()>>;

/// A request to revive all grounded birds, made by [`Flock::revive_all`](crate::Flock::revive_all).
pub type ReviveAll = Request<Outcomes<()>>;

impl<T> Request<T> {
    /// `run` sends the request, and takes the request's timeout as its argument.
    pub(crate) fn new<F: Future<Output = T> + Send + 'static>(
        run: impl FnOnce(Duration) -> F + Send + Sync + 'static,
    ) -> Self {
        Self::with_labels(|within, _| run(within))
    }

    /// Like [`Request::new`], but for a request that starts a bird. `run` also receives the nest
    /// labels that the bird requires.
    pub(crate) fn with_labels<F: Future<Output = T> + Send + 'static>(
        run: impl FnOnce(Duration, Vec<String>) -> F + Send + Sync + 'static,
    ) -> Self {
        let run: Run<T> = Box::new(|within, labels| Box::pin(run(within, labels)));
        Self { within: DEADLINE, labels: Vec::new(), run }
    }

    /// Sets how long to wait for the outcome. For a bulk request, one deadline covers all birds.
    /// Default: 10 s.
    pub const fn deadline(mut self, within: Duration) -> Self {
        self.within = within;
        self
    }
}

impl<T> IntoFuture for Request<T> {
    type Output = T;
    type IntoFuture = BoxFuture<'static, T>;

    fn into_future(self) -> Self::IntoFuture {
        (self.run)(self.within, self.labels)
    }
}

impl<T> fmt::Debug for Request<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request").field("within", &self.within).finish_non_exhaustive()
    }
}
