//! The bird and its followers see who is there.

use flock_actix::BirdRef;

use crate::bench::{Follower, bird_on, eventually, flock, next, soon};
use crate::birds::{Add, Board, Count, Look};

/// Returns a follower that is present, once the bird shows its value.
async fn enter(board: &BirdRef<Board>, name: &str, value: &str) -> Follower {
    let follower = soon(board.follow(Count).present_as(name, value.into())).await.unwrap();
    let shown = async || board.send(Look).await.unwrap().present.remove(name);
    eventually(async || shown().await.is_some_and(|current| current == value)).await;
    follower
}

#[simulated::test]
async fn the_connections_of_one_person_are_one_entry_with_the_newest_value() {
    let flock = flock(2).await;
    let board = bird_on::<Board>(&flock, 0);
    let laptop = enter(&board[0], "ada", "red").await;
    let mut watcher = soon(board[1].follow(Count)).await.unwrap();
    assert_eq!(next(&mut watcher).await, "start 0 ada=red");
    let phone = enter(&board[1], "ada", "blue").await;
    assert_eq!(next(&mut watcher).await, "+ada=blue");
    drop(phone);
    assert_eq!(next(&mut watcher).await, "+ada=red");
    drop(laptop);
    assert_eq!(next(&mut watcher).await, "-ada");
    let changes = async || board[1].send(Look).await.unwrap().changes;
    eventually(async || changes().await == ["+ada=red", "+ada=blue", "+ada=red", "-ada"]).await;
}

#[simulated::test]
async fn nobody_flickers_at_a_move() {
    let flock = flock(3).await;
    let board = bird_on::<Board>(&flock, 0);
    // Nobody reads these two.
    let _ada = enter(&board[0], "ada", "red").await;
    let bob = enter(&board[1], "bob", "blue").await;
    let mut watcher = soon(board[2].follow(Count)).await.unwrap();
    assert_eq!(next(&mut watcher).await, "start 0 ada=red bob=blue");
    flock.nest(0).set_weight(0).await.unwrap();
    assert_eq!(next(&mut watcher).await, "start 0 ada=red bob=blue");
    // Those who don't return would leave no later than Bob.
    drop(bob);
    assert_eq!(next(&mut watcher).await, "-bob");
    board[1].send(Add(1, 0)).await.unwrap();
    assert_eq!(next(&mut watcher).await, "1");
    eventually(async || board[1].send(Look).await.unwrap().changes == ["-bob"]).await;
}

#[simulated::test]
async fn those_of_a_dead_nest_leave_and_nobody_else() {
    for home in [0, 1] {
        let mut flock = flock(3).await;
        let board = bird_on::<Board>(&flock, home);
        let _there = [enter(&board[0], "ada", "red").await, enter(&board[0], "bob", "blue").await];
        let _here = enter(&board[1], "bob", "blue").await;
        let mut watcher = soon(board[2].follow(Count)).await.unwrap();
        assert_eq!(next(&mut watcher).await, "start 0 ada=red bob=blue");
        flock.kill(0).await;
        if home == 0 {
            assert_eq!(next(&mut watcher).await, "start 0 ada=red bob=blue");
        }
        assert_eq!(next(&mut watcher).await, "-ada");
        assert_eq!(board[1].send(Look).await.unwrap().followers, 2);
    }
}
