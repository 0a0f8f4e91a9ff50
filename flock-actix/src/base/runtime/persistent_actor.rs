//! Runs the nest's own actors so that they survive a panic.
//!
//! actix stops an actor that panics, and all later messages to its address fail. actix's
//! `Supervisor` doesn't help: it restarts an actor that stopped, but not one that panicked.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::Poll;

use actix::Actor;
use actix::dev::{AsyncContextParts, ContextFut};

use crate::base::runtime::panics::caught;

/// Runs an actor until it stops. If the actor panics, only the message that it was handling is
/// lost: the actor keeps its mailbox and its state.
///
/// The actor must not panic while its state is inconsistent. It must not spawn futures into its
/// context either, because a future that panicked can't be polled again.
pub(crate) async fn run<A, C>(mut actor: ContextFut<A, C>)
where
    A: Actor<Context = C>,
    C: AsyncContextParts<A> + Unpin,
{
    poll_fn(|cx| match caught(|| Pin::new(&mut actor).poll(cx)) {
        Ok(polled) => polled,
        Err(panic) => {
            tracing::error!(actor = std::any::type_name::<A>(), "{panic}; the actor keeps running");
            // Messages that are already in the mailbox won't wake this task again, so it wakes
            // itself.
            cx.waker().wake_by_ref();
            Poll::Pending
        }
    })
    .await;
}

#[cfg(test)]
mod tests {
    use actix::prelude::*;

    struct Shaky(u32);

    impl Actor for Shaky {
        type Context = Context<Self>;
    }

    /// Increments the actor's counter, or panics if the field is `true`.
    #[derive(Message)]
    #[rtype(result = "u32")]
    struct Step(bool);

    impl Handler<Step> for Shaky {
        type Result = u32;
        fn handle(&mut self, Step(panics): Step, _: &mut Context<Self>) -> u32 {
            assert!(!panics, "a planned panic");
            self.0 += 1;
            self.0
        }
    }

    #[actix::test]
    async fn an_actor_that_panics_keeps_its_address() {
        let context = Context::new();
        let address = context.address();
        let running = actix_rt::spawn(crate::base::runtime::persistent_actor::run(
            context.into_future(Shaky(0)),
        ));
        let steps: Vec<_> =
            [false, true, false, true, false].map(|panics| address.send(Step(panics))).into();
        let mut outcomes = Vec::new();
        for step in steps {
            outcomes.push(step.await.ok());
        }
        assert_eq!(outcomes, [Some(1), None, Some(2), None, Some(3)]);
        drop(address);
        running.await.expect("the actor ends when its last address is dropped");
    }
}
