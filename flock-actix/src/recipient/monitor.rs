//! Tells an actor when the recipients in its state end.
//!
//! The actor's state is the only record of what it monitors. So nothing must be added to a snapshot, and nothing can be
//! left behind when the actor forgets a recipient.

mod sweeper;

use std::collections::HashMap;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use actix::{Actor, ActorFuture, AsyncContext, Handler, Message, Recipient, SpawnHandle};
use serde::Serialize;
use tokio::time::{Instant, Sleep, sleep};

use crate::base::codec;
use crate::recipient::monitor::sweeper::Watch;

/// Added to each pause for each listed recipient, so that the lists take at most a hundredth of the actor's time.
const PAUSE_FOR_EACH: Duration = Duration::from_micros(20);

/// Sends an actor a message when one of its recipients ends, as Erlang's monitor does. Call this in `started`.
///
/// `list` returns the recipients in the actor's state, each with the message for its end. That is usually the message
/// with which a session says goodbye, so no handler changes:
///
/// ```
/// # use std::collections::HashMap; use actix::prelude::*; use serde::{Deserialize, Serialize};
/// # #[derive(Message, Serialize, Deserialize)] #[rtype(result = "()")] struct Line;
/// # #[derive(Message, Serialize, Deserialize)] #[rtype(result = "()")] struct Disconnect(u64);
/// # impl Handler<Disconnect> for Server { type Result = (); fn handle(&mut self, _: Disconnect, _: &mut Context<Self>) {} }
/// struct Server {
///     sessions: HashMap<u64, Recipient<Line>>,
/// }
///
/// impl Actor for Server {
///     type Context = Context<Self>;
///     fn started(&mut self, ctx: &mut Context<Self>) {
///         flock_actix::recipient::monitor(ctx, |server| {
///             server.sessions.iter().map(|(&id, to)| (to.clone(), Disconnect(id))).collect()
///         });
///     }
/// }
/// ```
///
/// - `started` runs again after a move, so a bird is also told of the recipients in its snapshot. That includes those
///   which have ended during the move.
/// - To stop monitoring a recipient, remove it from the state. No message follows, unless it is queued already.
/// - An instance gets each message once for as long as `list` returns it with that recipient. If the handler leaves
///   the recipient in the state, the next instance gets the message again.
/// - The message follows about a second after the [recipient's end](super#the-end-of-a-recipient) at the latest, plus
///   40 ms for each 1,000 recipients that are monitored on the actor's thread. It may overtake the last messages of
///   that recipient's actor.
/// - `list` is called after each end, once a second while the actor is busy, and once a minute while it is idle. The
///   monitor keeps no bird awake.
///
/// The actor needn't be a bird, and its recipients may be local. For several types of recipients, call this once for
/// each. `ctx.cancel_future` with the returned handle ends the monitor.
pub fn monitor<A, C, R, M>(
    ctx: &mut C,
    list: impl Fn(&A) -> Vec<(Recipient<R>, M)> + 'static,
) -> SpawnHandle
where
    A: Actor<Context = C> + Handler<M>,
    C: AsyncContext<A>,
    R: Message<Result: Send> + Send + 'static,
    M: Message + Serialize + 'static,
{
    ctx.spawn(Monitor {
        list: Box::new(list),
        timer: Box::pin(sleep(Duration::ZERO)),
        reason: Reason::End,
        listed: 0,
        watch: Watch::default(),
        told: HashMap::new(),
    })
}

/// Why the recipients are listed again, from the least urgent to the most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    /// Another future of the actor may have changed the state in the very poll that made the last list.
    Routine,
    /// actix polls all futures of an actor together, so each poll means that the state may have changed.
    Poll,
    End,
}

impl Reason {
    fn deadline(self, listed: u32) -> Instant {
        let pause = match self {
            Self::Routine => Duration::from_secs(60),
            Self::Poll => Duration::from_secs(1),
            Self::End => Duration::ZERO,
        };
        Instant::now() + pause + PAUSE_FOR_EACH * listed
    }
}

type List<A, R, M> = Box<dyn Fn(&A) -> Vec<(Recipient<R>, M)>>;

struct Monitor<A, R: Message<Result: Send> + Send, M> {
    list: List<A, R, M>,
    timer: Pin<Box<Sleep>>,
    /// What `timer` is set for.
    reason: Reason,
    /// The length of the last list.
    listed: u32,
    watch: Watch,
    /// The ended recipients of the last list, each with its encoded messages.
    told: HashMap<Recipient<R>, Vec<Vec<u8>>>,
}

impl<A, R, M> ActorFuture<A> for Monitor<A, R, M>
where
    A: Actor<Context: AsyncContext<A>> + Handler<M>,
    R: Message<Result: Send> + Send + 'static,
    M: Message + Serialize + 'static,
{
    type Output = ();

    fn poll(
        self: Pin<&mut Self>,
        actor: &mut A,
        ctx: &mut A::Context,
        task: &mut Context<'_>,
    ) -> Poll<()> {
        let this = self.get_mut();
        let reason = if this.watch.has_found_end() { Reason::End } else { Reason::Poll };
        if reason > this.reason && !this.timer.is_elapsed() {
            this.reason = reason;
            let deadline = this.timer.deadline().min(reason.deadline(this.listed));
            this.timer.as_mut().reset(deadline);
        }
        while this.timer.as_mut().poll(task).is_ready() {
            let (connected, ended): (Vec<_>, _) =
                (this.list)(actor).into_iter().partition(|(to, _)| to.connected());
            this.listed = u32::try_from(connected.len() + ended.len()).unwrap_or(u32::MAX);
            this.reason = Reason::Routine;
            this.timer.as_mut().reset(this.reason.deadline(this.listed));
            this.watch.set(connected.into_iter().map(|(to, _)| to).collect(), task.waker());
            this.untold(ended).into_iter().for_each(|message| ctx.notify(message));
        }
        Poll::Pending
    }
}

impl<A, R: Message<Result: Send> + Send, M: Serialize> Monitor<A, R, M> {
    /// Returns the messages that the last list didn't have for these recipients.
    fn untold(&mut self, ended: Vec<(Recipient<R>, M)>) -> Vec<M> {
        let told_before = std::mem::take(&mut self.told);
        let mut untold = Vec::new();
        for (to, message) in ended {
            // A message with a recipient in it can't be encoded here. All such messages count as equal.
            let encoded = codec::encode(&message).unwrap_or_default();
            if !told_before.get(&to).is_some_and(|told| told.contains(&encoded)) {
                untold.push(message);
            }
            self.told.entry(to).or_default().push(encoded);
        }
        untold
    }
}
