//! Makes the calls of this nest's followers, and repeats them when a follower has lost its cursor.
//!
//! The nest makes these calls, and not the followers' own tasks. So a follower that isn't being read stays present,
//! and blocks no other. Each bird has a queue, which a few tasks process.
//!
//! A follower is *new* until its first call has succeeded, and *returning* when it repeats the call. While the bird
//! doesn't answer, only one of the returning followers calls it.
//!
//! A repeated call must not start a bird again that was stopped in the meantime. So it carries the timestamp that
//! the bird's nest gave the follower with its last snapshot. This works for the minute in which nests remember a
//! stop.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use flock_proto::{BirdName, Hlc, SpeciesId, Time};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::base::collections::SortedMap;
use crate::base::error::{CallError, FollowError};
use crate::base::runtime::lock;
use crate::cluster::delivery::DataPlane;
use crate::cluster::delivery::call_info::CallInfo;
use crate::engine::calls::ATTEMPTS_THAT_CRASH;
use crate::engine::feeds::Feeds;
use crate::engine::feeds::follower::{Follower, Request, Start};
use crate::engine::feeds::replica::Cursor;
use crate::engine::feeds::wire::{
    self, Accepted, ExtraRecords, FOLLOW, FollowAnswer, FollowCall, PreviousPresence, Refusal,
};

/// How many calls this nest makes to one bird at a time. The limit leaves room in the bird's mailbox for other
/// calls.
const CALLS_PER_BIRD: usize = 32;

/// How many calls this nest repeats at a time. After the death of another nest they all wait for a
/// route or a hatch, and must leave room in those queues.
const RETURNS_AT_ONCE: usize = 2048;

/// The pause after a failed call doubles from the first to the last of these.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LAST_PAUSE: Duration = Duration::from_secs(1);

type Key = (BirdName, SpeciesId);

pub(super) struct FollowCalls {
    queues: Mutex<SortedMap<Key, Queue>>,
    returns: Semaphore,
}

impl Default for FollowCalls {
    fn default() -> Self {
        Self { queues: Mutex::default(), returns: Semaphore::new(RETURNS_AT_ONCE) }
    }
}

/// The followers that wait to call one bird. The queue is removed when its last task ends.
#[derive(Default)]
struct Queue {
    new: VecDeque<QueuedFollower>,
    returning: VecDeque<QueuedFollower>,
    tasks: usize,
    /// Whether the last call succeeded or failed for good, as opposed to failing with a transient error.
    is_answering: bool,
    failures: u32,
    /// The presence list of the lost feed, until a returning follower takes it to the bird.
    previous_presence: Option<PreviousPresence>,
}

/// A follower that waits for its call. It ends if this is dropped, which a nest does at shutdown.
struct QueuedFollower {
    follower: Weak<Follower>,
    /// When a new follower stops trying. `None` for a returning one, which never does.
    until: Option<Time>,
    /// How many of its calls have ended in a crash that they may have caused.
    crashes: u32,
}

impl QueuedFollower {
    /// Returns the follower, for which nothing more is to be done here.
    fn finish(mut self) -> Option<Arc<Follower>> {
        std::mem::take(&mut self.follower).upgrade()
    }

    fn end(self, error: FollowError) {
        self.finish().inspect(|follower| follower.end(error));
    }
}

impl Drop for QueuedFollower {
    fn drop(&mut self) {
        self.follower.upgrade().inspect(|follower| follower.end(CallError::Leaving.into()));
    }
}

impl Queue {
    fn needs_task(&self) -> bool {
        let has_work = !self.new.is_empty() || (self.is_answering && !self.returning.is_empty());
        self.tasks == 0 || (has_work && self.tasks < CALLS_PER_BIRD)
    }
}

impl FollowCalls {
    pub(super) fn begin(&self, plane: &Arc<DataPlane>, follower: &Arc<Follower>) {
        let until = Some(plane.now() + plane.settings.call_deadline);
        let waiting = QueuedFollower { follower: Arc::downgrade(follower), until, crashes: 0 };
        self.change(plane, &key(&follower.request), |queue| queue.new.push_back(waiting));
    }

    /// Queues calls for followers of one bird that have lost the cursors with these join ids.
    pub(super) fn repeat(
        &self,
        plane: &Arc<DataPlane>,
        followers: impl IntoIterator<Item = (Arc<Follower>, u64)>,
        previous_presence: Option<PreviousPresence>,
    ) {
        let (mut bird, mut waiting) = (None, Vec::new());
        for (follower, _) in
            followers.into_iter().filter(|(follower, join_id)| follower.lose_cursor(*join_id))
        {
            bird.get_or_insert_with(|| key(&follower.request));
            waiting.push(QueuedFollower {
                follower: Arc::downgrade(&follower),
                until: None,
                crashes: 0,
            });
        }
        let Some(bird) = bird else { return };
        self.change(plane, &bird, |queue| {
            queue.is_answering &= previous_presence.is_none();
            queue.previous_presence = previous_presence.or(queue.previous_presence.take());
            queue.returning.extend(waiting);
        });
    }

    /// Changes a bird's queue, and starts another task if that is useful then.
    fn change(&self, plane: &Arc<DataPlane>, key: &Key, change: impl FnOnce(&mut Queue)) {
        let mut queues = lock(&self.queues);
        if plane.is_closed() {
            drop(queues);
            return drop(change);
        }
        let queue = queues.entry(key.clone()).or_default();
        change(queue);
        if queue.needs_task() {
            queue.tasks += 1;
            drop(queues);
            plane.spawn(work(plane.clone(), key.clone()));
        }
    }

    /// Returns a task's next follower. After `None`, the task must end.
    fn next(&self, key: &Key) -> Option<(QueuedFollower, Option<PreviousPresence>)> {
        let mut queues = lock(&self.queues);
        let queue = queues.get_mut(key)?;
        if let Some(new) = queue.new.pop_front() {
            return Some((new, None));
        }
        if (queue.is_answering || queue.tasks == 1)
            && let Some(returning) = queue.returning.pop_front()
        {
            return Some((returning, queue.previous_presence.take()));
        }
        queue.tasks -= 1;
        if queue.tasks == 0 {
            queues.remove(key);
        }
        None
    }

    /// Keeps a presence list that hasn't reached the bird for the next call.
    fn give_back(&self, key: &Key, previous_presence: Option<PreviousPresence>) {
        if let Some(previous_presence) = previous_presence
            && let Some(queue) = lock(&self.queues).get_mut(key)
        {
            queue.previous_presence.get_or_insert(previous_presence);
        }
    }

    /// Queues a follower again after a transient error, and ends the new followers that may not retry or are past
    /// their deadline. Returns how long the task must pause.
    fn on_failure(
        &self,
        plane: &DataPlane,
        key: &Key,
        waiting: QueuedFollower,
        error: &CallError,
    ) -> Duration {
        tracing::debug!(bird = %key.0, "can't follow the bird at the moment: {error}");
        let (now, mut failed, mut queues) = (plane.now(), Vec::new(), lock(&self.queues));
        let Some(queue) = queues.get_mut(key) else { return Duration::ZERO };
        (queue.is_answering, queue.failures) = (false, queue.failures.saturating_add(1));
        let pause = match waiting.until {
            Some(_) if !is_retryable_at_first_call(error) => Duration::ZERO,
            _ => pause(queue.failures, key.0.hash64() ^ plane.me().0),
        };
        match waiting.until {
            None => queue.returning.push_back(waiting),
            Some(_) if is_retryable_at_first_call(error) => queue.new.push_front(waiting),
            Some(_) => failed.push(waiting),
        }
        let is_late =
            |waiting: &mut QueuedFollower| waiting.until.is_some_and(|until| until <= now);
        failed.extend(std::iter::from_fn(|| queue.new.pop_front_if(is_late)));
        drop(queues);
        failed.into_iter().for_each(|waiting| waiting.end(error.clone().into()));
        pause
    }

    pub(super) fn close(&self) {
        let queues = std::mem::take(&mut *lock(&self.queues));
        drop(queues);
    }
}

fn key(request: &Request) -> Key {
    (request.bird.clone(), request.species)
}

async fn work(plane: Arc<DataPlane>, key: Key) {
    let calls = &Feeds::of(&plane).calls;
    while let Some((mut waiting, previous_presence)) = calls.next(&key) {
        let permit = match waiting.until {
            None => calls.returns.acquire().await.ok(),
            Some(_) => None,
        };
        let Some(follower) = waiting.follower.upgrade().filter(|follower| !follower.has_ended())
        else {
            calls.give_back(&key, previous_presence);
            continue;
        };
        let outcome =
            call(&plane, &follower, previous_presence.clone(), &mut waiting.crashes).await;
        drop(permit);
        calls.give_back(&key, previous_presence.filter(|_| outcome.is_err()));
        if let Err(FollowError::Call(error)) = &outcome
            && is_retryable(error)
            && waiting.crashes < ATTEMPTS_THAT_CRASH
        {
            drop(follower);
            sleep(calls.on_failure(&plane, &key, waiting, error)).await;
            continue;
        }
        calls.change(&plane, &key, |queue| (queue.is_answering, queue.failures) = (true, 0));
        match outcome {
            Ok((cursor, start, made)) => {
                waiting.finish();
                follower.start(cursor, start, made);
            }
            Err(FollowError::Call(CallError::NoSuchBird)) if waiting.until.is_none() => {
                waiting.end(FollowError::Stopped);
            }
            Err(error) => waiting.end(error),
        }
    }
}

/// Whether a call that has failed in this way may succeed later. A returning follower repeats it.
const fn is_retryable(error: &CallError) -> bool {
    !matches!(
        error,
        CallError::NoSuchBird
            | CallError::WrongSpecies { .. }
            | CallError::NotHeard
            | CallError::Grounded { .. }
            | CallError::NotDecodable(_)
            | CallError::NotEncodable(_)
    )
}

/// Whether the call is retried even if it is a follower's first. That is so if its outcome is unknown, unless it
/// has timed out.
const fn is_retryable_at_first_call(error: &CallError) -> bool {
    error.leaves_doubt() && !matches!(error, CallError::TimedOut)
}

/// The pause after this many failures. `jitter` shortens it by up to half.
fn pause(failures: u32, jitter: u64) -> Duration {
    let pause = (FIRST_PAUSE * (1 << failures.saturating_sub(1).min(10))).min(LAST_PAUSE);
    pause - pause * (jitter % 128) as u32 / 256
}

/// Makes one call, and adds to `crashes` if it crashes. Returns what [`Follower::start`] needs.
async fn call(
    plane: &Arc<DataPlane>,
    follower: &Arc<Follower>,
    previous_presence: Option<PreviousPresence>,
    crashes: &mut u32,
) -> Result<(Cursor, Start, Hlc), FollowError> {
    let Request {
        bird,
        species,
        why_not_started,
        message,
        body,
        presence,
        is_snapshot_a_map,
        user,
    } = &follower.request;
    let (feeds, within) = (Feeds::of(plane), plane.settings.call_deadline);
    let mut join = feeds.joins.add(feeds.fresh_number(), follower);
    let (replaces, made) = follower.last_call();
    let call = wire::encode(&FollowCall {
        bird: bird.clone(),
        message: message.0,
        body: body.clone(),
        join_id: join.id,
        replaces,
        presence: presence.as_deref().cloned(),
        previous_presence,
        is_snapshot_a_map: *is_snapshot_a_map,
        extra_records: user.as_ref().map(|user| ExtraRecords { log: user.log.clone() }),
    })?;
    let info = CallInfo { made, ..CallInfo::new(plane.me(), *species, FOLLOW) };
    let answer = plane.call_encoded::<FollowAnswer>(bird.as_str(), info, &call, within).await;
    *crashes += match answer {
        // Give up at once. This message has certainly caused the panic, and each further crash would make all
        // followers fetch a new snapshot.
        Ok(Err(Refusal::Panicked)) => ATTEMPTS_THAT_CRASH,
        Err(CallError::Crashed) => 1,
        _ => 0,
    };
    let accepted = match answer {
        Ok(answer) => answer.map_err(|refusal| refused(follower, refusal))?,
        Err(CallError::NoSuchBird) if let Some(why) = why_not_started => {
            return Err(why(plane, bird.hash64(), *species).into());
        }
        Err(error) => return Err(error.into()),
    };
    let client = accepted.session.map(|session| feeds.clients.open(plane, session));
    let client_ends = async {
        if let Some(client) = client {
            let _ = timeout(within, client.ended()).await;
        }
    };
    let (cursor, present) = tokio::select! {
        biased;
        Ok(cursor) = &mut join.cursor => cursor,
        () = client_ends => return Err(CallError::Interrupted.into()),
    };
    let Accepted { snapshot, log, made, .. } = accepted;
    Ok((cursor, Start { snapshot, present, log }, made))
}

fn refused(follower: &Follower, refusal: Refusal) -> FollowError {
    match refusal {
        Refusal::Refused(snapshot) => {
            follower.keep_refusal(snapshot);
            FollowError::Refused
        }
        Refusal::NotHeard => CallError::NotHeard.into(),
        Refusal::Panicked => CallError::Crashed.into(),
        Refusal::NoFeed => FollowError::NoFeed,
        Refusal::TooManyFollowers(most) => FollowError::TooManyFollowers { most },
        Refusal::TooManyPresent => FollowError::TooManyPresent,
        Refusal::BadPresence(why) => FollowError::BadPresence(why),
    }
}
