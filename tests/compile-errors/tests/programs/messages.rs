use flock_actix::reminders::Due;
use flock_actix::state::Undelivered;
use flock_actix::{Hatch, species};

type Deadline = Due<u8>;

#[derive(Hatch)]
struct First;
#[species("first")]
impl First {
    #[message(type = Count)]
    pub fn count(&self) -> u64 {
        0
    }

    fn overdue(&mut self, _deadline: Deadline) {}

    fn expire(&mut self, _: Due<u64>) -> bool {
        true
    }
}

#[derive(Hatch)]
struct Second;
#[species("second", in_memory)]
impl Second {
    pub fn unmarked(&self, _count: Count) {}

    pub fn count(&self, #[message] _: Count) -> u32 {
        0
    }

    fn tick(&mut self, _: flock_actix::reminders::Reminder) -> Result<(), String> {
        Ok(())
    }

    fn returned(&mut self, _: Undelivered<Count>) {}
}

fn main() {}
