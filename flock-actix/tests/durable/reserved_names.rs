//! Ids that lead to the name of another species' bird.

use flock_actix::calls::CallError;
use flock_actix::prelude::*;
use flock_actix::requests::RequestError;
use flock_actix::testing::TestFlock;

#[derive(Hatch)]
struct Team(Stored<u32>);

#[species("team", id = String)]
impl Team {
    fn grow(&mut self) -> u32 {
        *self.0.write() += 1;
        *self.0.read()
    }
}

#[derive(Hatch)]
struct Invitations(Stored<u32>);

#[species("team-invite", id = u32)]
impl Invitations {
    fn invite(&mut self) -> u32 {
        *self.0.write() += 1;
        *self.0.read()
    }
}

#[derive(Hatch)]
struct Huddle;

#[species("huddle", id = String, prefix = "team-in", in_memory)]
impl Huddle {
    fn meet(&self) {}
}

fn reserved<T>() -> Result<T, CallError> {
    Err(CallError::WrongSpecies { actual: Some("team-invite".into()) })
}

fn team(flock: &TestFlock, id: &str) -> BirdRef<Team> {
    flock.nest(0).by_id::<Team>(id).unwrap()
}

async fn invite(flock: &TestFlock, id: u32) -> Result<u32, CallError> {
    flock.nest(0).by_id::<Invitations>(id).unwrap().invite().await
}

#[simulated::test]
async fn an_id_takes_no_name_of_a_species_with_a_longer_prefix() {
    let flock = TestFlock::with(2, |nest| nest.species::<Team>().species::<Invitations>()).await;
    for id in 0..4 {
        let own = format!("invite-{id}");
        assert_eq!(team(&flock, &own).grow().await, reserved());
        assert_eq!(team(&flock, &own).grow().once("key").await, reserved());
        let started = flock.nest(0).start::<Team>(&format!("team-{own}"), own).await;
        assert!(matches!(started, Err(RequestError::HatchFailed(why)) if why.contains("reserved")));
        assert_eq!(invite(&flock, id).await, Ok(1));
    }
    assert_eq!(team(&flock, "invite-only").grow().await, Ok(1), "no invitations have this id");
}

#[simulated::test]
async fn a_bird_without_a_store_takes_no_reserved_name() {
    let flock = TestFlock::with(2, |nest| nest.species::<Huddle>().species::<Invitations>()).await;
    let nest = flock.nest(0);
    assert_eq!(nest.by_id::<Huddle>("vite-1").unwrap().meet().await, reserved());
    let started = nest.start::<Huddle>("team-invite-1", "vite-1".into()).await;
    assert!(matches!(started, Err(RequestError::HatchFailed(why)) if why.contains("reserved")));
    assert_eq!(invite(&flock, 1).await, Ok(1));
}

#[simulated::test]
async fn a_bird_that_has_a_reserved_name_keeps_it_until_it_is_deleted() {
    let mut flock = TestFlock::with(1, |nest| nest.species::<Team>()).await;
    assert_eq!(team(&flock, "invite-1").grow().await, Ok(1));
    flock.deploy(0, |nest| nest.species::<Team>().species::<Invitations>()).await;
    assert_eq!(team(&flock, "invite-1").grow().await, Ok(2));
    flock.nest(0).stop("team-invite-1").await.unwrap();
    assert_eq!(team(&flock, "invite-1").grow().await, Ok(3));
    flock.nest(0).delete("team-invite-1").await.unwrap();
    assert_eq!(team(&flock, "invite-1").grow().await, reserved());
    assert_eq!(invite(&flock, 1).await, Ok(1));
}
