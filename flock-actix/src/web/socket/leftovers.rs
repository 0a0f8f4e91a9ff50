//! Runs the commands of a client that has left, and so may never send them again.
//!
//! The socket follows its bird meanwhile. So the bird can still refuse the user, sees the user leave only after the last
//! command, and limits the number of such sockets.

use std::future::poll_fn;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::timeout;

use crate::feeds::Feeds;
use crate::web::socket::commands::Commands;
use crate::web::socket::downstream::Downstream;

/// How long commands may go on after their socket has closed.
pub(super) const FINISH_WITHIN: Duration = Duration::from_secs(60);

pub(super) async fn run(mut feed: Downstream, mut commands: Commands) {
    let _counted = Feeds::of(feed.reader().plane()).streams.finishing_sockets.enter();
    let all = async {
        poll_fn(|cx| poll_all(&mut feed, &mut commands, cx)).await;
        commands.finish().await;
    };
    let _ = timeout(FINISH_WITHIN, all).await;
    if commands.len() > 0 {
        tracing::warn!(
            target: "flock_actix::web",
            bird = %feed.reader().bird(),
            commands = commands.len(),
            "the last commands of a client that has left are given up, because they take too long, \
             or a bird or the store is unavailable"
        );
    }
}

/// Is ready when no further command is to begin.
fn poll_all(feed: &mut Downstream, commands: &mut Commands, cx: &mut Context<'_>) -> Poll<()> {
    while commands.len() > 0 {
        match feed.skip_all(cx) {
            Err(why) if why.is_refusal() => {
                commands.drop_waiting();
                break;
            }
            // Nobody reads the acknowledgement.
            _ if feed.has_started() => drop(ready!(commands.poll(cx))),
            Ok(()) => return Poll::Pending,
            Err(_) => break,
        }
    }
    Poll::Ready(())
}
