use flock_actix::{Hatch, species};

#[derive(Hatch)]
struct Nameless;
#[species(id = u64)]
impl Nameless {}

#[derive(Hatch)]
struct Typo;
#[species("a", in_memroy)]
impl Typo {}

#[derive(Hatch)]
struct Quoted;
#[species("a", id = "u64")]
impl Quoted {}

#[derive(Hatch)]
struct Both;
#[species("a", id = u64, args = u64)]
impl Both {}

#[derive(Hatch)]
struct Prefix;
#[species("a", prefix = "a/")]
impl Prefix {}

#[derive(Hatch)]
struct Durable;
#[species("a", durable)]
impl Durable {}

#[derive(Hatch)]
struct Migrates;
#[species("a", migrates)]
impl Migrates {}

#[species("a")]
struct Misplaced;

struct Generic<T>(T);
#[species("a")]
impl<T> Generic<T> {}

#[derive(Hatch)]
struct Methods;
#[species("a")]
impl Methods {
    #[message(rename = "A")]
    fn typo(&self) {}

    #[message]
    fn marked(&self) {}

    #[message(transparent)]
    fn two(&self, _a: u8, _b: u8) {}
}

fn main() {}
