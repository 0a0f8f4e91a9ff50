//! [`Done`], the message with the result of a job.

use actix::Message;
use bytes::Bytes;
use serde::de::Error as _;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::base::codec;
use crate::durable::jobs::job::Job;
use crate::durable::jobs::stored::{JobFailure, JobResult};

/// The message that a bird receives when its job `J` has ended. Write a [method](macro@crate::species)
/// that takes it, or list a `Handler` of it in [`bird!`](crate::bird!).
///
/// The job is removed in the commit of that method's changes, so they take effect once. If the method
/// returns an error or panics, its turn is undone, and it gets the same result again after a pause of
/// 1 s to 10 minutes. The job doesn't run again.
///
/// If nobody needs the result, leave the method out, and list the job in the attribute:
/// `#[species("user", id = u64, jobs(Welcome))]`. A job that gives up is still logged.
///
/// A `Handler` can't await, because its later turns wouldn't commit with the job's removal:
///
/// ```compile_fail,E0080
/// # use actix::prelude::*; use flock_actix::jobs::*; use flock_actix::{Bird, Hatching, bird};
/// # #[derive(serde::Serialize, serde::Deserialize)] struct Welcome;
/// # impl Job for Welcome {
/// #     type Output = ();
/// #     async fn run(self, _: Attempt) -> Result<(), AttemptError> { Ok(()) }
/// # }
/// # struct User;
/// # impl Actor for User { type Context = Context<Self>; }
/// # impl Bird for User {
/// #     type Args = ();
/// #     async fn hatch(_: (), _: &Hatching) -> anyhow::Result<Self> { Ok(User) }
/// # }
/// impl Handler<Done<Welcome>> for User {
///     type Result = ResponseFuture<()>; // must be `()`
///     fn handle(&mut self, _: Done<Welcome>, _: &mut Context<Self>) -> Self::Result {
///         Box::pin(async {})
///     }
/// }
/// bird!(User as "user", durable { Done<Welcome> as "welcomed" });
/// # fn main() {}
/// ```
#[derive(Debug)]
#[non_exhaustive]
pub struct Done<J: Job> {
    /// The name that the bird gave the job.
    pub name: String,
    /// The job's [key](crate::jobs::Attempt::key).
    pub key: String,
    /// How many attempts have begun.
    pub attempts: u32,
    /// The job, as the bird has started it.
    pub job: J,
    /// The job's output, or why it has none.
    pub result: Result<J::Output, JobFailure>,
}

impl<J: Job> Message for Done<J> {
    type Result = ();
}

/// A [`Done`] whose job and output are still encoded. Both have the same encoding.
#[derive(Serialize, Deserialize)]
pub(crate) struct EncodedDone {
    pub(crate) name: String,
    pub(crate) key: String,
    pub(crate) attempts: u32,
    pub(crate) job: Bytes,
    pub(crate) result: JobResult,
}

impl<J: Job> Serialize for Done<J> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { name, key, attempts, job, result } = self;
        if codec::is_search::<S>() {
            return (job, result).serialize(serializer);
        }
        let job = codec::encode_args("Done", job).map_err(S::Error::custom)?;
        let result = match result {
            Ok(output) => Ok(codec::encode_args("Done", output).map_err(S::Error::custom)?),
            Err(failure) => Err(failure.clone()),
        };
        EncodedDone { name: name.clone(), key: key.clone(), attempts: *attempts, job, result }
            .serialize(serializer)
    }
}

impl<'de, J: Job> Deserialize<'de> for Done<J> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let EncodedDone { name, key, attempts, job, result } =
            EncodedDone::deserialize(deserializer)?;
        let job = codec::decode_embedded(&job).map_err(D::Error::custom)?;
        let result = match result {
            Ok(output) => Ok(codec::decode_embedded(&output).map_err(D::Error::custom)?),
            Err(failure) => Err(failure),
        };
        Ok(Self { name, key, attempts, job, result })
    }
}
