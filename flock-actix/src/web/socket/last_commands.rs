//! Runs the commands of a client that has left, and so may never send them again.
//!
//! The socket follows its bird meanwhile. So the bird can still refuse the user, sees the user leave only after the last
//! command, and limits the number of such sockets.

use std::future::poll_fn;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};

use crate::web::socket::commands::Commands;
use crate::web::socket::downstream::Downstream;
use crate::web::socket::protocol::Close;

/// How long commands may go on after their socket has closed.
pub(super) const FINISH_WITHIN: Duration = Duration::from_secs(60);

/// How long commands may still begin if the client hasn't left for good, as after a lost connection. It may
/// reconnect soon, to any nest. An old command could then undo a newer one.
const BEGIN_AFTER_LOSS_WITHIN: Duration = Duration::from_secs(2);

pub(super) async fn run(mut feed: Downstream, mut commands: Commands, has_left_for_good: bool) {
    let deadline = Instant::now() + FINISH_WITHIN;
    let begin_within = if has_left_for_good { FINISH_WITHIN } else { BEGIN_AFTER_LOSS_WITHIN };
    let outcome = timeout(begin_within, poll_fn(|cx| poll_all(&mut feed, &mut commands, cx))).await;
    let bird = feed.reader().bird().clone();
    drop(feed);
    let _ = timeout_at(deadline, commands.finish()).await;
    let cause = match &outcome {
        Ok(Err(why)) if !why.is_refusal() => why.reason(),
        Err(_) if has_left_for_good => "they take too long",
        _ => return,
    };
    tracing::warn!(
        target: "flock_actix::web",
        %bird,
        commands = commands.len(),
        "the last commands of a client that has left are given up: {cause}"
    );
}

/// Is ready when no further command is to begin.
fn poll_all(
    feed: &mut Downstream,
    commands: &mut Commands,
    cx: &mut Context<'_>,
) -> Poll<Result<(), Close>> {
    while commands.len() > 0 {
        match feed.skip_all(cx) {
            Err(why) if why.is_refusal() => return Poll::Ready(Err(why)),
            // Nobody reads the acknowledgement.
            _ if feed.has_started() => drop(ready!(commands.poll(cx))),
            Ok(()) => return Poll::Pending,
            Err(why) => return Poll::Ready(Err(why)),
        }
    }
    Poll::Ready(Ok(()))
}
