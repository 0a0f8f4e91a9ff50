use flock_actix::state::StoredMap;
use flock_actix::{Hatch, Hatching, Stored, species};

type Prices = StoredMap<u64, u64>;

#[derive(Hatch)]
struct Shop {
    #[hatch(id)]
    id: String,
    sold: Stored<u64>,
    earned: Stored<u64>,
    stock: StoredMap<u64, u64>,
    prices: Prices,
    #[hatch(map = "orders")]
    orders: StoredMap<u64, u64>,
    #[hatch(map = "orders")]
    returns: StoredMap<u64, u64>,
    #[hatch(map = "")]
    offers: StoredMap<u64, u64>,
    visitors: u64,
    #[hatch(defualt)]
    cache: Vec<u64>,
}
#[species("shop", id = u64)]
impl Shop {}

#[derive(Hatch)]
struct Cache(Stored<u64>);
#[species("cache", in_memory)]
impl Cache {}

struct WithoutDerive(Stored<u64>);
#[species("a")]
impl WithoutDerive {}

struct WithoutAsync;
#[species("b")]
impl WithoutAsync {
    fn hatch((): (), _: &Hatching) -> Self {
        Self
    }
}

fn main() {}
