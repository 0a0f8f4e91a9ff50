//! Rows that have to wait, and the rows beside them.

use std::time::Duration;

use flock_actix::store::inbox::{Order, Pick, RowId, Setback};
use tokio::time::{sleep, timeout};

use crate::gone_rows::bare_store;
use crate::guests::{REGULAR, tell, until_said, with_guests, words};
use crate::site::Site;
use crate::waiting::wait_until;

on!(memory: birds_that_cannot_hatch_hold_up_neither_new_rows_nor_retries);
async fn birds_that_cannot_hatch_hold_up_neither_new_rows_nor_retries(site: &Site) {
    let (nest, _door) = with_guests(site).await;
    let until_said_within = async |seconds, word: &str| {
        let said = timeout(Duration::from_secs(seconds), until_said(&nest, REGULAR, word)).await;
        assert!(said.is_ok(), "{word} has taken over {seconds} s of virtual time");
    };
    tell(site, "say", (0..200).map(|id| (id, "never")));
    for round in 0..20 {
        tell(site, "say", [(REGULAR, round)]);
        until_said_within(2, &round.to_string()).await;
        sleep(Duration::from_millis(300)).await;
    }
    tell(site, "stumble", [(REGULAR, "retried")]);
    until_said_within(4, "retried").await;
}

on!(memory, sqlite, postgres: a_due_row_behind_another_takes_no_place_among_the_retries);
async fn a_due_row_behind_another_takes_no_place_among_the_retries(site: &Site) {
    let store = bare_store(site).await;
    let inbox = store.inbox().unwrap();
    let set_back = async |id: RowId, retry_at| {
        let setback = Setback { error: "no".into(), failures: 1, failed_at: 0, retry_at };
        inbox.set_back("shop", &[(id, setback)]).await.unwrap();
    };
    let newest = async || inbox.heads("shop", &Pick::Newest, 1).await.unwrap().remove(0);
    // The earlier row of a bird commits when its later one has already failed.
    let late = match site {
        Site::Memory(memory) => Some(memory.insert_into_inbox("shop", "guest-1", "say", "{}")),
        _ => None,
    };
    if late.is_none() {
        tell(site, "say", [(0, "late")]);
    }
    tell(site, "say", [(1, "behind")]);
    set_back(newest().await.id, Some(1)).await;
    match late {
        Some(late) => late.commit(),
        None => {
            _ = site.sql("UPDATE flock_inbox SET bird = 'guest-1' WHERE bird = 'guest-0'").unwrap()
        }
    }
    set_back(newest().await.id, None).await;
    tell(site, "say", [(2, "due")]);
    set_back(newest().await.id, Some(2)).await;

    assert_eq!(inbox.heads("shop", &Pick::Due(3), 1).await.unwrap()[0].bird, "guest-2");
    inbox.apply("shop", &Order::Erase("guest-2".into()), 1).await.unwrap();
    assert_eq!(inbox.heads("shop", &Pick::Due(3), 1).await.unwrap(), []);
}

on!(memory, sqlite: a_row_waits_until_its_bird_has_room_for_a_job);
async fn a_row_waits_until_its_bird_has_room_for_a_job(site: &Site) {
    let (nest, door) = with_guests(site).await;
    tell(site, "fetch", (0..70).map(|number| (REGULAR, number)));
    let store = bare_store(site).await;
    let failing = async || store.inbox().unwrap().failing("shop", 1).await.unwrap();
    wait_until("the 65th row fails", async || !failing().await.is_empty()).await;
    let setback = failing().await.remove(0).setback.unwrap();
    assert!(setback.error.contains("64") && setback.retry_at.is_some(), "{setback:?}");
    door.open();
    wait_until("all jobs are done", async || words(&nest, REGULAR).await.len() == 70).await;
}
