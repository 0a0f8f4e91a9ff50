use flock_actix::{Hatch, Stored, species};

#[derive(Hatch)]
struct Nightly(Stored<u32>);

#[species("nightly")]
impl Nightly {
    #[schedule("0 3 * * *")]
    fn without_zone(&mut self) {}

    #[schedule("0 3 * * *", zone = "UTC")]
    #[schedule("0 4 * * *", zone = "UTC")]
    fn twice(&mut self) {}

    #[schedule("0 3 * * *", zone = "UTC")]
    fn with_argument(&mut self, _customer: u64) {}
}

#[derive(Hatch)]
struct Customer(Stored<u32>);

#[species("customer", id = u64)]
impl Customer {
    #[schedule("0 3 * * *", zone = "UTC")]
    fn of_each_bird(&mut self) {}
}

fn main() {}
