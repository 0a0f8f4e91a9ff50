//! The actor [`Router`], of which each nest has one. Its handlers and its mailbox are in `calls`.

use actix::{Actor, Context, Handler, Message};

/// Calls birds for other actors, which send it [`Call`](crate::Call) and [`Cast`](crate::Cast)
/// messages. Get its address from [`Flock::router`](crate::Flock::router).
///
/// Messages for one bird leave in the order in which they have reached the router, from whichever thread.
/// An actix thread sends its message on at once, without waking another thread. So, as with a `BirdRef`, hold no lock
/// while you send that the `Serialize` or `Drop` of a message takes.
///
/// A call through the router has the limits of [`BirdRef::send`](crate::BirdRef::send). It also
/// fails with [`CallError::Overloaded`](crate::calls::CallError::Overloaded) if the routers in this
/// process already have a million messages queued.
#[derive(Debug, Default)]
pub struct Router(());

/// When this many messages are in the mailbox, `Addr::send` waits for room.
pub(crate) const CAPACITY: usize = 4096;

impl Actor for Router {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.set_mailbox_capacity(CAPACITY);
    }
}

/// Its answer shows that the router has sent its earlier messages on.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Flush;

impl Handler<Flush> for Router {
    type Result = ();

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) {}
}
