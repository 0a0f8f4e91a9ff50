use flock_actix::reminders::Due;
use flock_actix::{Hatch, species};

#[derive(Hatch)]
struct User;

#[species("user")]
impl User {
    pub fn name(&self) {}

    pub fn send(&self) {}

    pub fn clone(&self) {}

    pub fn started(&self) -> bool {
        true
    }

    pub fn greet(&self) {}

    #[message(name = "Greet")]
    pub fn welcome(&self) {}

    #[message(alias = "Greet")]
    pub fn salute(&self) {}

    #[message(name = "flock.chirp")]
    pub fn chirp(&self) {}

    fn expire(&mut self, _: Due<u64>) {}

    fn renew(&mut self, _: Due<u64>) {}
}

fn main() {}
