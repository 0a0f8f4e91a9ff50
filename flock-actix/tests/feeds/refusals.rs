//! A snapshot that is an `Err` refuses its follower, at first and when the bird has it checked again.
//!
//! - `clubs`: the birds of these tests.

mod clubs;

use std::time::Duration;

use flock_actix::BirdRef;
use flock_actix::birds::{ById, Hears};
use flock_actix::feeds::{Follow, FollowError, Following, Publishes};
use flock_actix::testing::TestFlock;
use tokio::time::{sleep, timeout};

use crate::bench::{bird_on, soon};
use crate::birds::words;
use crate::refusals::clubs::{Act, Club, Do, Enter, EnterLate, Hall, News, Tent};

/// Longer than a name is kept for its followers.
const QUIET: Duration = Duration::from_secs(4);

type Guest = Following<(), String, String>;

/// A species whose birds have guests.
trait Venue:
    ById<Args = u64>
    + Publishes<Event = String, Presence = String>
    + Hears<Do>
    + Hears<Enter>
    + Hears<News>
{
}

impl Venue for Club {}
impl Venue for Tent {}
impl Venue for Hall {}

async fn flock(nests: usize) -> TestFlock {
    TestFlock::with(nests, |nest| nest.species::<Club>().species::<Tent>().species::<Hall>()).await
}

async fn try_enter<B: Venue>(bird: &BirdRef<B>, name: &str) -> Result<Guest, String> {
    let request = bird.follow(Enter { name: name.into() }).present_as(name, "in".into());
    soon(request.while_ok()).await.unwrap()
}

/// Returns these guests once they have read all that their arrival causes.
async fn enter<B: Venue, const N: usize>(guests: [(&BirdRef<B>, &str); N]) -> [Guest; N] {
    let mut entered = Vec::new();
    for (bird, name) in guests {
        entered.push(try_enter(bird, name).await.unwrap());
    }
    for guest in &mut entered {
        items(guest).await;
    }
    guests[0].0.send(News {}).await.unwrap();
    entered.try_into().unwrap()
}

async fn act<B: Venue, const N: usize>(bird: &BirdRef<B>, acts: [Act; N]) -> Result<(), String> {
    bird.send(Do { acts: acts.into() }).await.unwrap()
}

fn say(text: &str) -> Act {
    Act::Say(text.into())
}

fn ban(name: &str) -> Act {
    Act::Ban(name.into())
}

/// Reads until the follower ends, or gets nothing for a while.
async fn items<S: serde::de::DeserializeOwned>(
    guest: &mut Following<S, String, String>,
) -> Vec<String> {
    let mut items = Vec::new();
    while let Ok(Some(item)) = timeout(QUIET, guest.next()).await {
        match item {
            Follow::Start { present, .. } => {
                items.push("start".into());
                items.extend(present.iter().map(|(name, value)| format!("+{name}={value}")));
            }
            Follow::Event(event) => items.push(event.to_string()),
            Follow::Presence(change) => items.extend(words(&change)),
            Follow::End(error) => items.push(format!("{error:?}")),
        }
    }
    items
}

async fn a_removed_guest_gets_nothing_from_that_turn_on<B: Venue>() {
    let flock = flock(2).await;
    let bird = bird_on::<B>(&flock, 0);
    let guests = [(&bird[1], "ada"), (&bird[0], "bob"), (&bird[1], "bob")];
    let [mut ada, mut near, mut far] = enter(guests).await;
    act(&bird[1], [say("before")]).await.unwrap();
    act(&bird[1], [say("earlier in the turn"), ban("bob"), say("later in the turn")])
        .await
        .unwrap();
    assert_eq!(items(&mut ada).await, ["before", "start", "+ada=in"]);
    act(&bird[1], [say("after")]).await.unwrap();
    assert_eq!(items(&mut ada).await, ["after"]);
    assert_eq!(items(&mut near).await, ["before", "Refused"]);
    assert_eq!(items(&mut far).await, ["before", "Refused"]);
    assert_eq!(bird[0].send(News {}).await.unwrap(), (1, vec!["-bob".into()]));
}

#[simulated::test]
async fn a_guest_who_is_removed_from_a_durable_bird_gets_nothing_from_that_turn_on() {
    a_removed_guest_gets_nothing_from_that_turn_on::<Club>().await;
}

#[simulated::test]
async fn a_guest_who_is_removed_from_a_bird_in_memory_gets_nothing_from_that_turn_on() {
    a_removed_guest_gets_nothing_from_that_turn_on::<Tent>().await;
}

#[simulated::test]
async fn a_recheck_is_undone_with_its_turn_and_spares_the_events_of_earlier_turns() {
    let flock = flock(2).await;
    let club = bird_on::<Club>(&flock, 0);
    let [mut bob] = enter([(&club[1], "bob")]).await;
    flock.store().set_delay(Duration::from_millis(100));
    let turn = |acts: Vec<Act>| club[0].send(Do { acts }).at_once();
    let turns = [
        turn(vec![say("first")]),
        turn(vec![say("undone"), ban("bob"), Act::Fail]),
        turn(vec![say("second")]),
        turn(vec![ban("bob")]),
        turn(vec![say("third")]),
    ];
    for turn in turns {
        let _ = turn.await.unwrap();
    }
    assert_eq!(items(&mut bob).await, ["first", "second", "Refused"]);
}

#[simulated::test]
async fn a_refused_guest_is_never_present() {
    let flock = flock(2).await;
    let hall = bird_on::<Hall>(&flock, 0);
    act(&hall[0], [ban("eve")]).await.unwrap();
    let [mut ada] = enter([(&hall[1], "ada")]).await;
    for hall in &hall {
        assert_eq!(try_enter(hall, "eve").await.unwrap_err(), "eve is banned");
    }
    assert_eq!(items(&mut ada).await, [""; 0]);
    assert_eq!(hall[0].send(News {}).await.unwrap(), (1, vec![]));
}

#[simulated::test]
async fn an_error_refuses_a_plain_follower_at_its_first_snapshot_and_at_a_later_one() {
    let flock = flock(2).await;
    let hall = bird_on::<Hall>(&flock, 0);
    let follow = |nest: usize| soon(hall[nest].follow(Enter { name: "eve".into() }));
    let mut eve = follow(1).await.unwrap();
    act(&hall[0], [ban("eve")]).await.unwrap();
    for nest in [0, 1] {
        assert_eq!(follow(nest).await.unwrap_err(), FollowError::Refused);
    }
    hall[0].send(Do { acts: vec![Act::Panic] }).await.unwrap_err();
    act(&hall[0], [say("secret")]).await.unwrap();
    assert_eq!(items(&mut eve).await, ["start", "Refused"]);
}

#[simulated::test]
async fn a_recheck_refuses_a_plain_follower() {
    let flock = flock(2).await;
    let club = bird_on::<Club>(&flock, 0);
    let follow = || soon(club[1].follow(Enter { name: "bob".into() }));
    let mut bob = follow().await.unwrap();
    act(&club[0], [ban("bob"), say("secret")]).await.unwrap();
    assert_eq!(items(&mut bob).await, ["start", "Refused"]);
    assert_eq!(follow().await.unwrap_err(), FollowError::Refused);
}

#[simulated::test]
async fn a_slow_check_holds_up_no_event_and_its_guest_is_not_present_meanwhile() {
    let flock = flock(2).await;
    let tent = bird_on::<Tent>(&flock, 0);
    act(&tent[0], [ban("eve")]).await.unwrap();
    let [mut ada] = enter([(&tent[1], "ada")]).await;
    let [eve, bob] = ["eve", "bob"].map(|name| {
        tokio::spawn(
            tent[1].follow(EnterLate(name.into())).present_as(name, "in".into()).while_ok(),
        )
    });
    sleep(EnterLate::TAKES / 2).await;
    act(&tent[0], [say("meanwhile")]).await.unwrap();
    assert_eq!(soon(ada.next()).await, Some(Follow::Event("meanwhile".to_owned().into())));
    assert!(!eve.is_finished() && !bob.is_finished());
    assert_eq!(eve.await.unwrap().unwrap().unwrap_err(), "eve is banned");
    let mut bob = bob.await.unwrap().unwrap().unwrap();
    assert_eq!(items(&mut bob).await, ["start", "+ada=in", "meanwhile", "+bob=in"]);
    assert_eq!(items(&mut ada).await, ["+bob=in"]);
}

#[simulated::test]
async fn a_guest_who_is_removed_during_a_slow_check_gets_no_event_and_is_never_present() {
    let flock = flock(2).await;
    let tent = bird_on::<Tent>(&flock, 0);
    let [mut ada] = enter([(&tent[1], "ada")]).await;
    let bob = tent[1].follow(EnterLate("bob".into())).present_as("bob", "in".into());
    let bob = tokio::spawn(bob.while_ok());
    sleep(EnterLate::TAKES / 2).await;
    act(&tent[0], [ban("bob"), say("secret")]).await.unwrap();
    let mut bob = bob.await.unwrap().unwrap().unwrap();
    assert_eq!(items(&mut bob).await, ["start", "+ada=in", "Refused"]);
    assert_eq!(items(&mut ada).await, ["start", "+ada=in"]);
}

#[simulated::test]
async fn the_name_of_a_guest_who_is_refused_after_a_crash_leaves_at_once() {
    let flock = flock(2).await;
    let hall = bird_on::<Hall>(&flock, 0);
    let [mut ada, _bob] = enter([(&hall[1], "ada"), (&hall[1], "bob")]).await;
    act(&hall[0], [ban("bob")]).await.unwrap();
    hall[0].send(Do { acts: vec![Act::Panic] }).await.unwrap_err();
    let has_left = async {
        while !matches!(ada.next().await.unwrap(), Follow::Presence(change) if change.left.contains("bob"))
        {
        }
    };
    timeout(Duration::from_millis(1500), has_left).await.unwrap();
}
