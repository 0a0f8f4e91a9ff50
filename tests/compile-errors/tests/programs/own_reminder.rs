use flock_actix::{Hatch, species};

type Reminder = String;

#[derive(Hatch)]
struct Calendar;

#[species("calendar")]
impl Calendar {
    pub fn add(&mut self, _reminder: Reminder) {}
}

fn main() {}
