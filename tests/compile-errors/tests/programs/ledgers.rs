use flock_actix::logs::StoredLog;
use flock_actix::{Hatch, Stored, species};

#[derive(Hatch)]
struct Nameless(StoredLog<u8>);
#[species("a")]
impl Nameless {}

#[derive(Hatch)]
struct Forgetful;
#[species("b", in_memory)]
impl Forgetful {
    #[message(inbox)]
    fn credit(&self) {}
}

#[derive(Hatch)]
struct Wallet(Stored<u8>);
#[species("c")]
impl Wallet {
    #[message(not_compared(reqest))]
    fn pay(&self, _request: u8) {}
}

fn main() {}
