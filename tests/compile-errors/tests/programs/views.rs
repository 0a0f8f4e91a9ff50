use flock_actix::__private::serde::{self, Deserialize, Serialize};
use flock_actix::views::{ViewRow, view};
use flock_actix::{Flock, Hatch, Stored, species};

#[derive(Hatch)]
struct Room(Stored<u32>);

#[species("room", id = u64)]
impl Room {}

#[derive(ViewRow, Serialize, Deserialize)]
#[serde(crate = "self::serde")]
struct ByFloat {
    #[key]
    price: f64,
}

#[derive(ViewRow, Serialize, Deserialize)]
#[serde(crate = "self::serde")]
struct WithBird {
    bird: String,
}

#[derive(ViewRow, Serialize, Deserialize)]
#[serde(crate = "self::serde")]
struct Visits {
    #[key]
    visits: u32,
}

#[view("visits", of = Room)]
fn visits(_: u64, visits: &u32) -> Visits {
    Visits { visits: *visits }
}

#[view("Busy rooms", of = Room)]
fn bad_name(_: u64, _: &u32) {}

#[view("rooms", of = Room, continues = "version 1")]
fn made_up(_: u64, _: &u32) {}

#[view("rooms")]
fn without_species(_: u64, _: &u32) {}

#[view("rooms", of = Room)]
fn without_id(_: &u32) {}

#[view("rooms", of = Room)]
fn fallible(_: u64, _: &u32) -> Result<Visits, ()> {
    Err(())
}

#[derive(ViewRow, Serialize, Deserialize)]
#[serde(crate = "self::serde")]
struct Empty {
    id: u64,
}

#[view("empty", of = Room)]
fn of_the_bird(id: u64, _: &Room) -> Empty {
    Empty { id }
}

fn queries(flock: Flock) {
    let _ = flock.view::<ByFloat>();
    let _ = flock.view::<Visits>().key(true);
    let _ = flock.view::<Visits>().range(..true);
    let _ = flock.view::<Visits>().key(1).range(..);
}

fn main() {}
