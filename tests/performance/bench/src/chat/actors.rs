//! The chat's actors. The same ones run in one process, and on three nests.

use std::cell::Cell;
use std::rc::Rc;

use actix::prelude::*;
use flock_actix::{Bird, Flock, Hatching, bird};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

/// The group of all sessions.
pub(super) const GROUP: &str = "sessions";

/// What each session receives.
#[derive(Clone, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Line(pub(super) String);

/// Says that the sessions of one thread have received as many lines as there are sessions.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Delivered;

/// Passes each [`Delivered`] on to the bench.
pub(super) struct Listener(pub(super) mpsc::UnboundedSender<()>);

impl Actor for Listener {
    type Context = Context<Self>;
}

impl Handler<Delivered> for Listener {
    type Result = ();

    fn handle(&mut self, Delivered: Delivered, _: &mut Context<Self>) {
        let _ = self.0.send(());
    }
}

/// What the sessions of one thread share.
struct Tally {
    sessions: usize,
    received: Cell<usize>,
    listener: Recipient<Delivered>,
}

struct Session(Rc<Tally>);

impl Actor for Session {
    type Context = Context<Self>;
}

impl Handler<Line> for Session {
    type Result = ();

    fn handle(&mut self, _: Line, _: &mut Context<Self>) {
        let Tally { sessions, received, listener } = &*self.0;
        received.set((received.get() + 1) % sessions);
        if received.get() == 0 {
            listener.do_send(Delivered);
        }
    }
}

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub(super) struct Sessions(#[serde(with = "flock_actix::recipient")] Vec<Recipient<Line>>);

/// Starts sessions on a new thread, as a worker of a web server has them.
#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "Option<Sessions>")]
pub(super) struct Open {
    pub(super) sessions: usize,
    #[serde(with = "flock_actix::recipient")]
    pub(super) listener: Recipient<Delivered>,
}

impl Open {
    pub(super) async fn run(self) -> Option<Sessions> {
        let (tell, started) = tokio::sync::oneshot::channel();
        Arbiter::new().spawn_fn(move || {
            let Self { sessions, listener } = self;
            let tally = Rc::new(Tally { sessions, received: Cell::new(0), listener });
            let start = |_| Session(tally.clone()).start().recipient();
            let _ = tell.send(Sessions((0..sessions).map(start).collect()));
        });
        started.await.ok()
    }
}

/// Opens sessions on its nest, and adds them to [`GROUP`].
pub(super) struct Host(Flock);

impl Actor for Host {
    type Context = Context<Self>;
}

bird!(Host as "host" { Open });

impl Bird for Host {
    type Args = ();

    async fn hatch((): (), hatching: &Hatching) -> anyhow::Result<Self> {
        Ok(Self(hatching.flock().clone()))
    }
}

impl Handler<Open> for Host {
    type Result = ResponseFuture<Option<Sessions>>;

    fn handle(&mut self, open: Open, _: &mut Context<Self>) -> Self::Result {
        let group = self.0.group::<Line>(GROUP);
        Box::pin(async move {
            let group = group.ok()?;
            let sessions = open.run().await?;
            sessions.0.iter().try_for_each(|session| group.join(session.clone()).map(drop)).ok()?;
            Some(sessions)
        })
    }
}

/// The classic chat server: it sends each line to a list of recipients.
#[derive(Default)]
pub(super) struct Server(Vec<Recipient<Line>>);

impl Actor for Server {
    type Context = Context<Self>;
}

bird!(Server as "server" { Sessions, Line });

impl Bird for Server {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self::default())
    }
}

impl Handler<Sessions> for Server {
    type Result = ();

    fn handle(&mut self, Sessions(sessions): Sessions, _: &mut Context<Self>) {
        self.0.extend(sessions);
    }
}

impl Handler<Line> for Server {
    type Result = ();

    fn handle(&mut self, line: Line, _: &mut Context<Self>) {
        self.0.iter().for_each(|session| session.do_send(line.clone()));
    }
}
