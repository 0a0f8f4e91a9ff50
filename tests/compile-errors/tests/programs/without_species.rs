use flock_actix::{Hatch, Stored};

#[derive(Hatch)]
struct Counter(Stored<u64>);

impl Counter {
    pub fn add(&mut self) {}
}

fn main() {}
