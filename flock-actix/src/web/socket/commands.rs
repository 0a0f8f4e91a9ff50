//! Runs the commands of one socket, one at a time, and repeats one whose outcome is in doubt.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use flock_proto::Shown;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, Sleep, sleep};

use crate::base::error::{HttpError, HttpResult};
use crate::base::runtime::backoff::Backoff;
use crate::base::runtime::panics::caught;
use crate::base::runtime::tasks::BoxFuture;
use crate::engine::bird::Bird;
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::calls::interception;
use crate::engine::flock::Flock;
use crate::web::socket::protocol;
use crate::web::socket::repeats::RepeatGuard;

/// The pauses before a command is repeated.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// A command up to this age is being sent for the first time. It isn't 0, because a client may round the age up.
const FIRST_AGE: Duration = Duration::from_millis(1);

/// A command of the type `C` from a client that follows a `B`. Needs the feature `actix-ws` or `axum-ws`.
///
/// The socket only proves who has sent it. The bird must check whether that user may do this, because the user
/// may have lost a permission a moment ago.
#[non_exhaustive]
pub struct Command<B, C> {
    /// The followed bird.
    pub bird: BirdRef<B>,
    /// The name that your handler has given to [`socket`](crate::feeds::FollowRequest::socket).
    pub user: String,
    /// What the client has sent.
    pub body: C,
    /// For a [transaction](crate::transactions), or for another service. Calls to durable birds get keys by themselves.
    pub key: CommandKey,
    /// For calls to other birds. This handle doesn't keep the nest running.
    pub flock: Flock,
}

impl<B, C: fmt::Debug> fmt::Debug for Command<B, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { bird, user, body, key, .. } = self;
        f.debug_tuple("Command").field(bird.name()).field(user).field(body).field(key).finish()
    }
}

/// The idempotency key of a [`Command`]. Needs the feature `actix-ws` or `axum-ws`.
///
/// It consists of the client's id for the command and the user's name, so no user can take another's key. Each
/// bird has keys of its own: this key serves one transaction or one call with [`once`](crate::calls::Outgoing::once) on
/// each bird.
#[derive(Clone)]
pub struct CommandKey {
    key: Bytes,
    guard: Arc<RepeatGuard>,
}

impl CommandKey {
    /// Says that the rest of this command only reads, or is safe to repeat. Its later calls get no keys, which saves a
    /// commit for each read. They go out again if the command is repeated, and so do its later casts.
    pub fn not_needed(&self) {
        self.guard.turn_off();
        self.guard.allow_retry();
    }
}

impl AsRef<[u8]> for CommandKey {
    fn as_ref(&self) -> &[u8] {
        self.guard.allow_retry();
        &self.key
    }
}

impl fmt::Debug for CommandKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CommandKey").field(&self.key).finish()
    }
}

/// The answer is JSON.
type Answer = BoxFuture<'static, HttpResult<Bytes>>;

/// Begins one attempt, from the client's message, the user, the key and the nest.
type Begin = dyn Fn(Bytes, &str, CommandKey, Flock) -> HttpResult<Answer> + Send;

/// The user's function for commands, without its types.
pub(super) struct Run {
    begin: Box<Begin>,
    is_bird_durable: bool,
}

pub(super) fn erase<B: Bird, C: DeserializeOwned, R: Serialize, F>(
    bird: BirdRef<B>,
    run: impl Fn(Command<B, C>) -> F + Send + 'static,
) -> Run
where
    F: Future<Output = HttpResult<R>> + Send + 'static,
{
    Run {
        begin: Box::new(move |text, user, key, flock| {
            let body = protocol::body(&text)?;
            let running = run(Command { bird: bird.clone(), user: user.into(), body, key, flock });
            Ok(Box::pin(async move { Ok(protocol::json(&running.await?)?) }))
        }),
        is_bird_durable: B::DURABLE,
    }
}

/// One run of a command.
struct Attempt {
    answer: Answer,
    guard: Arc<RepeatGuard>,
}

impl Attempt {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<HttpResult<Bytes>> {
        let polled = guarded(&self.guard, || self.answer.as_mut().poll(cx));
        let outcome = ready!(polled.unwrap_or_else(|error| Poll::Ready(Err(error))));
        Poll::Ready(if self.guard.has_stopped() { Err(not_repeatable()) } else { outcome })
    }
}

pub(super) struct Commands {
    run: Option<Run>,
    user: Arc<str>,
    flock: Flock,
    /// An older command might outlive its key, and so take effect twice.
    max_age: Duration,
    /// `step` belongs to the first of them.
    queue: VecDeque<PendingCommand>,
    step: Option<Step>,
}

struct PendingCommand {
    id: String,
    text: Bytes,
    received: Instant,
    /// The command's age on arrival, counted from the client's first sending.
    age: Duration,
    backoff: Backoff,
    /// Whether this server repeats the command, because an attempt has left its outcome in doubt.
    is_retried: bool,
    /// Whether an attempt on this server has sent a message without a key.
    has_sent_without_key: bool,
}

enum Step {
    Attempt(Attempt),
    Pause(Pin<Box<Sleep>>),
}

impl Commands {
    pub(super) fn new(run: Option<Run>, user: Arc<str>, flock: Flock) -> Self {
        let max_age = flock.plane().settings.keep_keys_for / 2;
        Self { run, user, flock, max_age, queue: VecDeque::new(), step: None }
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn push(&mut self, id: String, age: Duration, text: &[u8]) {
        // A copy, because the text may be part of a much larger buffer.
        let text = Bytes::copy_from_slice(text);
        self.queue.push_back(PendingCommand {
            id,
            text,
            received: Instant::now(),
            age,
            backoff: BACKOFF,
            is_retried: false,
            has_sent_without_key: false,
        });
    }

    /// Returns the acknowledgement of the next command that has a final outcome.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Bytes> {
        loop {
            let (outcome, guard) = match &mut self.step {
                Some(Step::Attempt(attempt)) => (ready!(attempt.poll(cx)), attempt.guard.clone()),
                Some(Step::Pause(pause)) => {
                    ready!(pause.as_mut().poll(cx));
                    self.step = None;
                    continue;
                }
                None => match self.queue.front().map(|first| self.begin(first)) {
                    None => return Poll::Pending,
                    Some(Err(error)) => return self.acknowledge(Err(error)),
                    Some(Ok(attempt)) => {
                        self.step = Some(Step::Attempt(attempt));
                        continue;
                    }
                },
            };
            match self.queue.front_mut() {
                Some(first)
                    if is_in_doubt(&outcome)
                        && (first.is_retried || guard.allows_retry())
                        && !guard.has_stopped() =>
                {
                    first.is_retried = true;
                    first.has_sent_without_key |= guard.has_sent_without_key();
                    self.step = Some(Step::Pause(Box::pin(sleep(first.backoff.advance()))));
                }
                _ => return self.acknowledge(outcome),
            }
        }
    }

    /// Waits for the attempt that is running, and begins no other. Returns its acknowledgement if it is final.
    pub(super) async fn finish(&mut self) -> Option<Bytes> {
        let Some(Step::Attempt(attempt)) = &mut self.step else { return None };
        let outcome = poll_fn(|cx| attempt.poll(cx)).await;
        self.step = None;
        let first = self.queue.pop_front().filter(|_| !is_in_doubt(&outcome))?;
        Some(protocol::ack(&first.id, outcome))
    }

    fn begin(&self, command: &PendingCommand) -> HttpResult<Attempt> {
        let run = self.run.as_ref();
        let run = run.ok_or_else(|| HttpError::new(400, "this socket takes no commands"))?;
        if command.age.saturating_add(command.received.elapsed()) > self.max_age {
            let why = "the command is too old to be repeated, and may have taken effect";
            return Err(HttpError::new(504, why));
        }
        let is_resent = command.age > FIRST_AGE;
        if is_resent && !run.is_bird_durable {
            return Err(not_repeatable());
        }
        let needs_keys = is_resent || command.has_sent_without_key;
        let guard = Arc::new(RepeatGuard::new(&command.id, self.user.clone(), needs_keys));
        let key = CommandKey { key: guard.key("").into(), guard: guard.clone() };
        let begin = || (run.begin)(command.text.clone(), &self.user, key, self.flock.clone());
        Ok(Attempt { answer: guarded(&guard, begin)??, guard })
    }

    fn acknowledge(&mut self, outcome: HttpResult<Bytes>) -> Poll<Bytes> {
        self.step = None;
        let first = self.queue.pop_front();
        first.map_or(Poll::Pending, |first| Poll::Ready(protocol::ack(&first.id, outcome)))
    }
}

/// Runs the user's code. A panic is the command's error. If it closed the socket, the client would send the command
/// again for ever.
fn guarded<R>(guard: &Arc<RepeatGuard>, code: impl FnOnce() -> R) -> HttpResult<R> {
    caught(|| interception::within(Some(guard.clone()), code))
        .map_err(|panic| anyhow::anyhow!("a socket's command has {}", Shown(&panic)).into())
}

fn not_repeatable() -> HttpError {
    HttpError::new(504, "the command can't be repeated, and may have taken effect")
}

fn is_in_doubt(outcome: &HttpResult<Bytes>) -> bool {
    outcome.as_ref().is_err_and(|error| matches!(error.status(), 503 | 504))
}
