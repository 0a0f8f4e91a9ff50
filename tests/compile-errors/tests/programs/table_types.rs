use flock_actix::__private::anyhow;
use flock_actix::__private::serde::{self, Deserialize, Serialize};
use flock_actix::prelude::*;
use flock_actix::views::Table;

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
#[serde(crate = "self::serde")]
#[table("orders", of = Order, list(ByWeight = (cents, weight)), index(cent))]
struct OrderState { cents: i64, weight: f64 }

#[derive(Default, Serialize, Deserialize, Table)]
#[serde(crate = "self::serde")]
#[table("lines", of = Order)]
struct WithoutMap { units: u32 }

#[derive(Default, Serialize, Deserialize, Table)]
#[serde(crate = "self::serde")]
#[table("lines", of = Order, map = "lines")]
struct WrongMap { units: u32 }

#[derive(Default, Serialize, Deserialize, Table)]
#[serde(crate = "self::serde")]
#[table("steps", of = Order, log = "steps")]
struct WrongLog { units: u32 }

#[derive(Default, Serialize, Deserialize, Table)]
#[serde(crate = "self::serde")]
#[table("secrets", of = Vault)]
struct Secret { password: String }

#[derive(Default, Serialize, Deserialize, Table)]
#[serde(crate = "self::serde")]
#[table("unseen", of = ByHand)]
struct Unseen { cents: i64 }

#[derive(Default, Serialize, Deserialize, Table)]
#[serde(crate = "self::serde")]
#[table("states", of = OrderState)]
struct OfNoBird { cents: i64 }

#[derive(Serialize, Deserialize, Table)]
#[serde(crate = "self::serde")]
#[table("visits", of = ByHand, map, stored = StoredMap<std::net::IpAddr, Self>)]
struct UnsortedKey { count: u32 }

fn main() {}
