//! Each habit against each event. The manual's table of habits says no more than this one.
//!
//! | cell | the work, compared with that under actix | a warning names the bird |
//! |---|---|---|
//! | `=` | equal | no |
//! | `+` | more, because a stop waits for work that actix would drop | no |
//! | `w` | equal | yes |
//! | `W` | different | yes |
//! | `X` | different | no: the manual must name this exception |

use super::actors::{Clerk, Habit, Habit::*};
use super::trial::{Event, Work, as_bird, under_actix};

const EVENTS: [Event; 5] = [Event::None, Event::Move, Event::Crash, Event::Leave, Event::Stop];

/// A row has the cells for the five events, first without `scoped`, and then with it.
async fn check(expected: &[(Habit, &str)]) {
    let mut wrong = Vec::new();
    for &(habit, row) in expected {
        let (mut plain, mut scoped) = (String::new(), String::new());
        let undisturbed = under_actix(habit, Event::None).await;
        let stopped = under_actix(habit, Event::Stop).await;
        for event in EVENTS {
            let reference = if event == Event::Stop { &stopped } else { &undisturbed };
            let is_more = |work: &Work| {
                work.pollers == reference.pollers
                    && (reference.done..=undisturbed.done).contains(&work.done)
            };
            let cell = |(work, has_warned): (Work, bool)| match (work == *reference, has_warned) {
                (true, false) => '=',
                (true, true) => 'w',
                (false, true) => 'W',
                (false, false) if is_more(&work) => '+',
                (false, false) => 'X',
            };
            plain.push(cell(as_bird::<Clerk<false>>(habit, event).await));
            scoped.push(cell(as_bird::<Clerk<true>>(habit, event).await));
        }
        if row != format!("{plain} {scoped}") {
            wrong.push(format!(
                "{habit:?}: {plain} {scoped}, and not {row}; actix has {undisturbed:?}"
            ));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[simulated::test(virtual_only)]
async fn handlers_do_the_same_work_or_the_nest_warns() {
    check(&[
        (AtOnce, "==w== ==w=="),
        (Atomic, "==w== ==w=="),
        (ActFuture, "==W=+ ==W=+"),
        (PlainFuture, "==w== ==W=="),
        (Connected, "==w== ==w=="),
    ])
    .await;
}

#[simulated::test(virtual_only)]
async fn slow_actors_do_the_same_work_or_the_nest_warns() {
    // A bird that is still busy when its move has had its time warns, although its mailbox follows it.
    check(&[(SlowHandler, "=www= =www="), (WaitInStarted, "=www= =www=")]).await;
}

#[simulated::test(virtual_only)]
async fn own_messages_do_the_same_work_or_the_nest_warns() {
    check(&[
        (OwnAddress, "==w== ==w=="),
        (Notify, "==W=+ ==W=+"),
        (NotifyFuture, "=WWW= ==W=="),
        (NotifyLater, "=WWW= ==W=="),
    ])
    .await;
}

#[simulated::test(virtual_only)]
async fn futures_of_handlers_do_the_same_work_or_the_nest_warns() {
    check(&[
        (Spawn, "=WWW= ==W=="),
        (RunLater, "=WWW= ==W=="),
        (FollowUp, "=WWW= ==W=="),
        (CancelledTimer, "==w== ==w=="),
    ])
    .await;
}

#[simulated::test(virtual_only)]
async fn timers_do_the_same_work_or_the_nest_warns() {
    check(&[
        (IntervalInStarted, "==w== ==w=="),
        (IntervalAndSpawn, "=WWW= ==W=="),
        (IntervalInHandler, "=WWW= =WWW="),
        // Flock takes the next run for a handler's future.
        (TimerChain, "=www= =www="),
    ])
    .await;
}

#[simulated::test(virtual_only)]
async fn streams_do_the_same_work_or_the_nest_warns() {
    check(&[
        (Stream, "==w== ==w=="),
        (MessageStream, "==w== ==w=="),
        (ConnectThenStream, "==w== ==w=="),
        (StreamSpawns, "=WWW= ==W=="),
    ])
    .await;
}

#[simulated::test(virtual_only)]
async fn replies_of_workers_arrive_or_the_nest_warns() {
    check(&[
        (ReplyToAddress, "=WWW= =WWW="),
        // After a leave, the worker's nest is gone.
        (ReplyToRecipient, "==wWw ==wWw"),
        // actix doesn't count weak addresses.
        (ReplyToWeakAddress, "=XWX= =XWX="),
        (SystemService, "==w== ==w=="),
    ])
    .await;
}

#[simulated::test(virtual_only)]
async fn children_do_the_same_work_or_the_nest_warns() {
    check(&[
        // `scoped` ends a child at a stop, where actix would let it run.
        (ChildInStarted, "=WW== ==w=X"),
        (ChildInHatch, "=WW== ==w=X"),
        // A child's mailbox ends with its process, and with a `scoped` parent.
        (CastToChild, "=wwX= =XWXX"),
        (CallToChild, "=WWW= ==W=X"),
    ])
    .await;
}

#[simulated::test(virtual_only)]
async fn tasks_do_the_same_work_or_the_nest_warns() {
    check(&[
        (TaskFeedsAddress, "=WWw= ==w=="),
        // Without `scoped`, a task ends with its process, as under actix.
        (TaskInHandler, "==wX= ==W=="),
    ])
    .await;
}

#[simulated::test(virtual_only)]
async fn hooks_do_the_same_work_or_the_nest_warns() {
    check(&[
        // `stopped` runs in each move, and Flock can't see what it does.
        (FlushInStopped, "=XWX= =XWX="),
        (FlushUnlessMoved, "==W== ==W=="),
        (FlushBeforeEnd, "==W== ==W=="),
        (TaskInStopped, "==W== ==W=="),
        (RefusesToStop, "==w== ==w=="),
    ])
    .await;
}
