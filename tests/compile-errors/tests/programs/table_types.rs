use flock_actix::prelude::*;
use flock_actix::views::Table;
use serde::{Deserialize, Serialize};

#[derive(Hatch)]
struct Order { state: Stored<OrderState>, lines: StoredMap<u32, WithoutMap> }

#[species("order", id = u32)]
impl Order {}

#[derive(Hatch)]
struct Vault(Stored<Secret>);

#[species("vault", id = u32)]
impl Vault { const SHOWS_STATE: bool = false; }

struct ByHand(Stored<Unseen>);

#[species("by-hand", id = u32)]
impl ByHand {
    async fn hatch(_: u32, bird: &flock_actix::Hatching) -> anyhow::Result<Self> { bird.state().map(Self) }
}

#[derive(Default, Serialize, Deserialize, Table)]
#[table("orders", of = Order, list(ByWeight = (cents, weight)), index(cent))]
struct OrderState { cents: i64, weight: f64 }

#[derive(Default, Serialize, Deserialize, Table)]
#[table("lines", of = Order)]
struct WithoutMap { units: u32 }

#[derive(Default, Serialize, Deserialize, Table)]
#[table("lines", of = Order, map = "lines")]
struct WrongMap { units: u32 }

#[derive(Default, Serialize, Deserialize, Table)]
#[table("steps", of = Order, log = "steps")]
struct WrongLog { units: u32 }

#[derive(Default, Serialize, Deserialize, Table)]
#[table("secrets", of = Vault)]
struct Secret { password: String }

#[derive(Default, Serialize, Deserialize, Table)]
#[table("unseen", of = ByHand)]
struct Unseen { cents: i64 }

#[derive(Default, Serialize, Deserialize, Table)]
#[table("states", of = OrderState)]
struct OfNoBird { cents: i64 }

#[derive(Serialize, Deserialize, Table)]
#[table("visits", of = ByHand, map, stored = StoredMap<std::net::IpAddr, Self>)]
struct UnsortedKey { count: u32 }

fn main() {}
