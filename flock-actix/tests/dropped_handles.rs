//! What happens when the last handle to a nest is dropped.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use flock_actix::{Builder, Flock};

use crate::common::{
    Add, Counter, HOUR, PATIENCE, Ponder, in_time, lone, names, seed, up, wait_until,
};
use crate::lobby::{Moving, Visit, visit};
use crate::note::{Db, Note, note, notes};

fn nest(name: &str) -> Builder {
    Flock::builder("dropped").name(name).form_after(PATIENCE).species::<Moving>()
}

/// Two nests that share 20 birds, each with 5 guests.
async fn pair(second: Builder) -> (Flock, Flock) {
    let first = up(nest("first").form_after(Duration::ZERO)).await;
    let second = up(second.seeds([seed(&first)])).await;
    for name in names("hall", 20) {
        first.start::<Moving>(&name, 0).await.expect("it starts");
        // So many calls that the caller's runtime takes over the reading of the link.
        for guest in 0..25 {
            visit::<Moving>(&second, &name, Visit::Enter(0..guest % 5 + 1)).await;
        }
    }
    assert!(!second.local_birds().await.is_empty());
    (first, second)
}

async fn guests(nest: &Flock) -> usize {
    wait_until("one nest is left", async || nest.nests().await.len() == 1).await;
    let mut guests = 0;
    for name in names("hall", 20) {
        guests += visit::<Moving>(nest, &name, Visit::Count).await;
    }
    guests
}

#[actix::test]
async fn the_drop_returns_when_the_birds_have_moved_with_their_state() {
    let (first, second) = pair(nest("second").leave_timeout(HOUR)).await;
    let address = second.address().expect("an address");
    drop(second);
    assert!(std::net::TcpStream::connect(address).is_err(), "the nest has ended");
    assert_eq!(guests(&first).await, 100);
}

#[actix::test]
async fn a_panic_that_drops_the_last_handle_keeps_the_state() {
    let (first, second) = pair(nest("second")).await;
    let panics = std::thread::spawn(move || {
        let _nest = second;
        panic!("the program has a bug");
    });
    panics.join().expect_err("it panics");
    assert_eq!(guests(&first).await, 100);
}

#[actix::test]
async fn on_the_thread_of_a_nest_the_drop_does_not_block() {
    for is_own_thread in [true, false] {
        let (first, second) = pair(nest("second").leave_timeout(HOUR)).await;
        let thread = if is_own_thread { &second } else { &first }.arbiters().remove(0);
        let (tell, dropped) = tokio::sync::oneshot::channel();
        thread.spawn_fn(move || {
            drop(second);
            let _ = tell.send(());
        });
        in_time(dropped).await.expect("the drop returns");
        assert_eq!(guests(&first).await, 100);
    }
}

#[simulated::test(virtual_only)]
async fn in_a_simulation_the_nest_leaves_in_the_background_unless_it_is_to_be_killed() {
    let (first, second) = pair(nest("second")).await;
    drop(second);
    assert_eq!(guests(&first).await, 100);

    let (first, second) = pair(nest("second").kill_on_drop()).await;
    drop(second);
    assert!(guests(&first).await < 100);
}

#[actix::test]
async fn the_drop_blocks_no_longer_than_the_leave_timeout() {
    let limit = Duration::from_millis(200);
    let nest = lone("blocked").leave_timeout(limit).drain_timeout(HOUR).local().await.expect("up");
    let bird = nest.start::<Counter>("robin", 0).await.expect("it starts");
    let _endless = bird.send(Ponder).at_once();
    let (unblock, blocked) = mpsc::channel::<()>();
    nest.arbiters()[0].spawn_fn(move || _ = blocked.recv());
    let began = Instant::now();
    drop(nest);
    assert!((limit..PATIENCE).contains(&began.elapsed()));
    drop(unblock);
}

#[actix::test]
async fn the_birds_of_a_last_nest_save_before_the_drop_returns() {
    let db = Db::default();
    let nest = Flock::builder("notes").species::<Note>().data(db.clone());
    let nest = nest.local().await.expect("up");
    note(&nest, 1).send(Add(3)).await.expect("it starts");
    drop(nest);
    assert_eq!(db.total("note-1"), 3);
}

#[simulated::test]
async fn a_test_flock_that_is_dropped_runs_no_hook() {
    let (flock, db) = notes(1, |nest| nest).await;
    note(flock.nest(0), 1).send(Add(3)).await.expect("it starts");
    let mut events = flock.nest(0).events();
    drop(flock);
    in_time(async { while events.recv().await.is_some() {} }).await;
    assert_eq!(db.journal.count("end"), 0);
}
