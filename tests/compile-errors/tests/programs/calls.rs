use flock_actix::Flock;

mod cache {
    #[derive(flock_actix::Hatch)]
    pub struct Cache;

    #[flock_actix::species("cache", in_memory)]
    impl Cache {
        pub fn evict(&mut self) {}
    }
}

fn without_id(flock: &Flock) {
    let _ = flock.by_id::<cache::Cache>(1);
}

fn without_the_trait(flock: &Flock) {
    let _ = flock.bird::<cache::Cache>("cache").unwrap().evict();
}

#[derive(flock_actix::Hatch)]
struct Seat;
#[flock_actix::species("seat", id = (u8, u8))]
impl Seat {}

fn main() {}
