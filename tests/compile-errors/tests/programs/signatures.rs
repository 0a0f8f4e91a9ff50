use flock_actix::reminders::Due;
use flock_actix::{BirdRef, Hatch, Stored, species};

#[derive(Hatch)]
struct List(Stored<Vec<String>>);

#[species("list", id = u64)]
impl List {
    pub async fn fetch(&mut self) {}

    pub fn add(&mut self, _title: &str) {}

    pub fn add_any<T: ToString>(&mut self, _title: T) {}

    pub fn add_into(&mut self, _title: impl Into<String>) {}

    pub fn close(self) {}

    pub fn first(&self) -> Option<&String> {
        None
    }

    pub fn all(&self) -> std::cell::Ref<'_, Vec<String>> {
        self.0.read()
    }

    pub fn numbers(&self) -> impl Iterator<Item = u8> {
        0..3
    }

    pub fn swap(&mut self, (_a, _b): (u8, u8)) {}

    fn overdue(&mut self, _due: Due<u64>, _loudly: bool) {}

    #[message(name = "Clear")]
    pub fn clear() {}

    pub fn count(&self) -> usize {
        self.all().len()
    }
}

// What is right still works, so no further errors follow.
fn count(list: &BirdRef<List>) {
    let _call = list.count();
}

fn main() {}
