//! The actor [`Router`], which each nest runs on its data thread. Its handlers are in `calls`.

use actix::{Actor, Context};

/// Calls birds for other actors, which send it [`Call`](crate::Call) and [`Cast`](crate::Cast)
/// messages. Get its address from [`Flock::router`](crate::Flock::router).
///
/// A call through the router has the limits of [`BirdRef::send`](crate::BirdRef::send). It also
/// fails with [`CallError::Overloaded`](crate::CallError::Overloaded) if the routers in this
/// process already have a million messages queued.
#[derive(Debug, Default)]
pub struct Router(());

/// When this many messages are in the mailbox, `Addr::send` waits for room.
const MAILBOX: usize = 4096;

impl Actor for Router {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.set_mailbox_capacity(MAILBOX);
    }
}
