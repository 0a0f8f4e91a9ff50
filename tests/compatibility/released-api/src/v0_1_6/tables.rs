//! The further options of tables, their row types, and new columns.

use std::fmt::Debug;

use flock_actix::check::ViewReport;
use flock_actix::logs::StoredLog;
use flock_actix::store::views::{BirdFill, Declaration, EntriesFill, ViewId, ViewStore};
use flock_actix::views::{HasRow, Table, View, ViewRow, view};
use flock_actix::{BirdName, Hatch, Hatching, Stored, species};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::club::{ByTown, CharterRow, Guest, Level, MinuteRow, PersonRow};

implement!(ByTown, CharterRow, Guest, MinuteRow, PersonRow
    => Clone, Debug, DeserializeOwned, PartialEq, Serialize, View, ViewRow);
implement!(Lock, Option<Lock> => HasRow<Lock>);

#[derive(Default, Serialize, Deserialize, Table)]
#[table("doors", of = Door, only(turns), order_by(turns), version = 2)]
#[table(continues = "031c9783feab4fe1-4d518cd9-b8963302")]
#[table(list(ByTurns = turns, continues = "5b96e7c629ccead3-4d518cd9-2f0f3bca"))]
#[table("gates", of = Gate, row = GateRow, stored = Stored<Self>)]
#[table(extends = "031c9783feab4fe1-4d518cd9-b8963302")]
#[table(list(ByCode = code, extends = "5b96e7c629ccead3-4d518cd9-2f0f3bca"))]
struct Lock {
    turns: u32,
    #[serde(default)]
    code: String,
}

#[derive(Default, Serialize, Deserialize)]
struct Fittings(Option<Lock>);

impl HasRow<Lock> for Fittings {
    fn row(&self) -> Option<&Lock> {
        self.0.as_ref()
    }
}

#[derive(Serialize, Deserialize, Table)]
#[table("knocks", of = Door, log = "knocks", position = number)]
#[serde(rename_all = "camelCase")]
struct Knock {
    is_loud: bool,
    #[serde(rename = "by")]
    visitor: String,
    #[serde(skip)]
    is_heard: bool,
}

#[derive(Hatch)]
struct Door {
    fittings: Stored<Fittings>,
    #[hatch(log = "knocks")]
    knocks: StoredLog<Knock>,
}

#[species("door", id = u32)]
impl Door {}

struct Gate(Stored<Lock>);

#[species("gate")]
impl Gate {
    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        bird.state().map(Self)
    }
}

#[derive(ViewRow, Serialize, Deserialize)]
struct Wear {
    #[key]
    id: u32,
    turns: Option<u32>,
}

#[view("wear", of = Door, extends = "3f53889b3b8e1a90-e1522d8c-1ff14542")]
fn wear(id: u32, fittings: &Fittings) -> Wear {
    Wear { id, turns: fittings.0.as_ref().map(|lock| lock.turns) }
}

/// Users build rows in their tests, so a row type must get no further field.
fn rows(name: BirdName) {
    let level = || Level::Amateur;
    let _ =
        CharterRow { id: 1_u32, town: None, fee: 1_i64, level: level(), level_as_json: level() };
    let _ = ByTown { id: 1_u32, town: None, fee: 1_i64, level: level(), level_as_json: level() };
    let _ = PersonRow { id: 1_u32, key: String::new(), is_away: false };
    let _ = Guest { club: 1_u32, guest: String::new(), is_away: false };
    let _ = MinuteRow { id: 1_u32, position: 0_u64, topic: String::new() };
    let _ = LockRow { id: 1_u32, turns: 1_u32 };
    let _ = GateRow { id: name, turns: 1_u32, code: String::new() };
}

fn for_stores(views: &dyn ViewStore, view: Declaration, bird: BirdFill, entries: EntriesFill) {
    let _: bool = views.backfills();
    let _: Vec<ViewId> = view.extends;
    let _: [Option<ViewId>; 2] = [bird.rows_in, entries.rows_in];
}

const _: fn(ViewReport) -> Option<String> = |report| report.extends;

#[test]
fn a_row_is_serialized_with_the_names_of_its_struct() {
    let row = KnockRow { id: 1, number: 2, is_loud: true, visitor: "ada".into() };
    assert_eq!(json!(row), json!({ "id": 1, "number": 2, "isLoud": true, "by": "ada" }));
}
