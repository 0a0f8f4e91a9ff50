use flock_actix::__private::serde;
use flock_actix::views::Table;

#[derive(Table)]
struct NoAttribute { cents: i64 }

#[derive(Table)]
#[table("orders")]
struct NoSpecies { cents: i64 }

#[derive(Table)]
#[table("Orders", of = Order)]
struct BadName { cents: i64 }

#[derive(Table)]
#[table("orders", of = Order)]
enum Enum { Paid }

#[derive(Table)]
#[table("orders", of = Order)]
struct Tuple(i64);

#[derive(Table)]
#[table("orders", of = Order)]
struct Generic<T> { cents: T }

#[derive(Table)]
#[table("orders", of = Order, sort(cents))]
struct UnknownOption { cents: i64 }

#[derive(Table)]
#[table("orders", of = Order, id = "order")]
struct Quoted { cents: i64 }

#[derive(Table)]
#[table("orders", of = Order, map, log = "lines")]
struct TwoPlaces { cents: i64 }

#[derive(Table)]
#[table("orders", of = Order, key = cents)]
struct KeyOfState { cents: i64 }

#[derive(Table)]
#[table("orders", of = Order, list(cents))]
struct NamelessList { cents: i64 }

#[derive(Table)]
#[table("orders", of = Order, list(ByCard = (cents, card)))]
struct SkippedInList { cents: i64, #[table(skip)] card: String }

#[derive(Table)]
#[table("orders", of = Order, list(ByCentsOfTheWholeOrderWithAllItsTaxes = cents))]
struct LongList { cents: i64 }

#[derive(Table)]
#[table("orders", of = Order)]
#[table("carts", of = Cart)]
struct TwoTables { cents: i64 }

#[derive(Table)]
#[table("orders", of = Order)]
struct OwnId { id: u32 }

#[derive(Table, serde::Serialize)]
#[serde(crate = "self::serde")]
#[table("orders", of = Order, map)]
struct OwnKey { #[serde(rename = "key")] code: u32 }

#[derive(Table)]
#[table("orders", of = Order)]
struct OwnBird { bird: String }

#[derive(Table)]
#[table("orders", of = Order)]
struct FieldOption { #[table(index)] cents: i64 }

#[derive(Table, serde::Serialize)]
#[serde(crate = "self::serde")]
#[table("orders", of = Order)]
struct Flattened { #[serde(flatten)] inner: OwnKey }

#[derive(Clone, Table, serde::Serialize)]
#[serde(crate = "self::serde")]
#[serde(into = "Option<Sealed>")]
#[table("orders", of = Order)]
struct Sealed { card: String }

fn main() {}
