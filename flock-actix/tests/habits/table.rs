//! Each habit against each event.
//!
//! | cell | the work, compared with that under actix | health reports a loss, or the log of a nest that has left |
//! |---|---|---|
//! | `=` | equal | no |
//! | `+` | more, because a stop waits for work that actix would drop | no |
//! | `r` | equal | yes |
//! | `R` | different | yes |
//! | `X` | different | no: the manual must name this exception |

use super::actors::{Clerk, Habit, Habit::*};
use super::trial::{AnyClerk, Event, Work, as_bird, under_actix};

const EVENTS: [Event; 5] = [Event::None, Event::Move, Event::Leave, Event::Sleep, Event::Stop];

/// A crash may drop any work, but health must report it.
pub(super) async fn row<B: AnyClerk>(habit: Habit) -> String {
    let undisturbed = under_actix(habit, Event::None).await;
    let stopped = under_actix(habit, Event::Stop).await;
    let mut row = String::new();
    for event in EVENTS {
        let reference = if event == Event::Stop { &stopped } else { &undisturbed };
        let is_more = |work: &Work| {
            work.pollers == reference.pollers
                && (reference.done..=undisturbed.done).contains(&work.done)
        };
        let (work, is_reported) = as_bird::<B>(habit, event).await;
        row.push(match (work == *reference, is_reported) {
            (true, false) => '=',
            (true, true) => 'r',
            (false, true) => 'R',
            (false, false) if is_more(&work) => '+',
            (false, false) => 'X',
        });
    }
    let (work, is_reported) = as_bird::<B>(habit, Event::Crash).await;
    assert!(is_reported && work.pollers <= undisturbed.pollers, "{habit:?}: {work:?}");
    row
}

/// A row has the cells for the five events, first with default settings, and then with `scoped`.
async fn check(expected: &[(Habit, &str)]) {
    let mut wrong = Vec::new();
    for &(habit, expected) in expected {
        let (plain, scoped) = (row::<Clerk<false>>(habit).await, row::<Clerk<true>>(habit).await);
        if expected != format!("{plain} {scoped}") {
            wrong.push(format!("{habit:?}: {plain} {scoped}, and not {expected}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

const EQUAL: &str = "===== =====";

#[simulated::test(virtual_only)]
async fn handlers_do_the_same_work() {
    check(&[
        (AtOnce, EQUAL),
        (Atomic, EQUAL),
        (ActFuture, "====+ ====+"),
        (PlainFuture, EQUAL),
        (Connected, EQUAL),
    ])
    .await;
}

#[simulated::test(virtual_only)]
async fn slow_actors_do_the_same_work() {
    check(&[(SlowHandler, EQUAL), (WaitInStarted, EQUAL)]).await;
}

#[simulated::test(virtual_only)]
async fn own_messages_do_the_same_work() {
    check(&[
        (OwnAddress, EQUAL),
        (Notify, "====+ ====+"),
        (NotifyFuture, EQUAL),
        (NotifyLater, EQUAL),
    ])
    .await;
}

#[simulated::test(virtual_only)]
async fn futures_of_handlers_do_the_same_work() {
    check(&[(Spawn, EQUAL), (RunLater, EQUAL), (FollowUp, EQUAL), (CancelledTimer, EQUAL)]).await;
}

#[simulated::test(virtual_only)]
async fn timers_do_the_same_work() {
    check(&[
        (IntervalInStarted, EQUAL),
        (IntervalAndSpawn, EQUAL),
        (TickSpawns, EQUAL),
        (SpawnAmongIntervals, EQUAL),
    ])
    .await;
}

#[simulated::test(virtual_only)]
async fn endless_work_is_beyond_the_bound_of_a_move_and_health_reports_it() {
    // The next run of a timer from `started` looks like a handler's future.
    check(&[(IntervalInHandler, "=RR== =RR=="), (TimerChain, "=rr== =rr==")]).await;
}

#[simulated::test(virtual_only)]
async fn streams_do_the_same_work() {
    check(&[
        (Stream, EQUAL),
        (MessageStream, EQUAL),
        (ConnectThenStream, EQUAL),
        (StreamSpawns, EQUAL),
    ])
    .await;
}

#[simulated::test(virtual_only)]
async fn replies_of_workers_arrive() {
    check(&[
        (ReplyToAddress, EQUAL),
        // The worker sends through a nest that has left.
        (ReplyToRecipient, "==R=r ==R=r"),
        // actix doesn't count weak addresses.
        (ReplyToWeakAddress, "=XX== =XX=="),
        (SystemService, EQUAL),
    ])
    .await;
}

#[simulated::test(virtual_only)]
async fn children_do_the_same_work() {
    // `scoped` ends a child with its parent, and with it the child's mailbox.
    check(&[
        (ChildInStarted, "===== ====X"),
        (ChildInHatch, "===== ====X"),
        (CastToChild, "===== =XXXX"),
        (CallToChild, "===== ====X"),
    ])
    .await;
}

#[simulated::test(virtual_only)]
async fn tasks_do_the_same_work() {
    check(&[(TaskFeedsAddress, EQUAL), (TaskInHandler, EQUAL)]).await;
}

#[simulated::test(virtual_only)]
async fn hooks_do_the_same_work() {
    check(&[
        // A hand-written `Migrate` may leave the buffer out, so `stopped` runs in each move.
        (FlushInStopped, "=XX== =XX=="),
        (FlushUnlessMoved, EQUAL),
        (FlushBeforeEnd, EQUAL),
        (TaskInStopped, EQUAL),
        (RefusesToStop, EQUAL),
    ])
    .await;
}
