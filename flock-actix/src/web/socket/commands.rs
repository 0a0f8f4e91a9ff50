//! Runs the commands of one socket, one at a time, and repeats one whose outcome is in doubt.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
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
use crate::engine::calls::bird_ref::BirdRef;
use crate::engine::flock::Flock;
use crate::web::socket::protocol;

/// The pauses before a command is repeated.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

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
    /// Pass it to [`once`](crate::calls::Outgoing::once).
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
/// bird has keys of its own: one key serves one call to each bird.
///
/// If a command succeeds without having used its key, the nest logs a warning.
#[derive(Clone, Debug)]
pub struct CommandKey {
    key: Bytes,
    is_used: Arc<AtomicBool>,
}

impl CommandKey {
    /// Says that this command needs no key, because it only reads, or is safe to repeat.
    pub fn not_needed(&self) {
        self.is_used.store(true, Ordering::Relaxed);
    }
}

impl AsRef<[u8]> for CommandKey {
    fn as_ref(&self) -> &[u8] {
        self.is_used.store(true, Ordering::Relaxed);
        &self.key
    }
}

type Attempt = BoxFuture<'static, HttpResult<Bytes>>;

/// Begins one attempt, from the client's message, the user, the key and the nest. The answer is JSON.
pub(super) type Run = Box<dyn Fn(Bytes, &str, CommandKey, Flock) -> HttpResult<Attempt> + Send>;

pub(super) fn erase<B: 'static, C: DeserializeOwned, R: Serialize, F>(
    bird: BirdRef<B>,
    run: impl Fn(Command<B, C>) -> F + Send + 'static,
) -> Run
where
    F: Future<Output = HttpResult<R>> + Send + 'static,
{
    Box::new(move |text, user, key, flock| {
        let body = protocol::body(&text)?;
        let is_used = key.is_used.clone();
        let running = run(Command { bird: bird.clone(), user: user.into(), body, key, flock });
        let command = std::any::type_name::<C>();
        Ok(Box::pin(async move {
            let answer = protocol::json(&running.await?)?;
            if !is_used.load(Ordering::Relaxed) {
                warn_of_unused_key(command);
            }
            Ok(answer)
        }))
    })
}

fn warn_of_unused_key(command: &str) {
    tracing::warn!(
        target: "flock_actix::web",
        command,
        "a command hasn't used its key, so it can take effect twice after a lost connection; \
         add `.once(key)` to its call, or call `key.not_needed()`"
    );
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
    /// Whether an attempt has used the key, or has said that it needs none.
    is_safe_to_repeat: Arc<AtomicBool>,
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
            is_safe_to_repeat: Arc::default(),
        });
    }

    /// Returns the acknowledgement of the next command that has a final outcome.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Bytes> {
        loop {
            let outcome = match &mut self.step {
                Some(Step::Attempt(attempt)) => ready!(poll_attempt(attempt, cx)),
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
                    if is_in_doubt(&outcome) && first.is_safe_to_repeat.load(Ordering::Relaxed) =>
                {
                    self.step = Some(Step::Pause(Box::pin(sleep(first.backoff.advance()))));
                }
                _ => return self.acknowledge(outcome),
            }
        }
    }

    /// Waits for the attempt that is running, and begins no other. Returns its acknowledgement if it is final.
    pub(super) async fn finish(&mut self) -> Option<Bytes> {
        let Some(Step::Attempt(attempt)) = &mut self.step else { return None };
        let outcome = poll_fn(|cx| poll_attempt(attempt, cx)).await;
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
        // An id has no slash, so the keys of different users never meet.
        let key = format!("socket/{}/{}", command.id, self.user).into();
        let key = CommandKey { key, is_used: command.is_safe_to_repeat.clone() };
        caught(|| run(command.text.clone(), &self.user, key, self.flock.clone()))
            .unwrap_or_else(|panic| Err(panicked(&panic)))
    }

    fn acknowledge(&mut self, outcome: HttpResult<Bytes>) -> Poll<Bytes> {
        self.step = None;
        let first = self.queue.pop_front();
        first.map_or(Poll::Pending, |first| Poll::Ready(protocol::ack(&first.id, outcome)))
    }
}

/// A panic is the command's error. If it closed the socket, the client would send the command again for ever.
fn poll_attempt(attempt: &mut Attempt, cx: &mut Context<'_>) -> Poll<HttpResult<Bytes>> {
    caught(|| attempt.as_mut().poll(cx)).unwrap_or_else(|panic| Poll::Ready(Err(panicked(&panic))))
}

fn panicked(panic: &str) -> HttpError {
    anyhow::anyhow!("a socket's command has {}", Shown(panic)).into()
}

fn is_in_doubt(outcome: &HttpResult<Bytes>) -> bool {
    outcome.as_ref().is_err_and(|error| matches!(error.status(), 503 | 504))
}
