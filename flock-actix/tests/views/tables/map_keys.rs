//! Fields with maps whose keys JSON lacks.

use std::collections::BTreeMap;

use flock_actix::prelude::*;
use flock_actix::views::Table;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::site::{Site, filled};
use crate::tables::nest;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Seat {
    Any,
    At { row: u128 },
}

#[derive(Default, Serialize, Deserialize, Table)]
#[table("boards", of = Board)]
struct Pieces {
    by_square: BTreeMap<(u8, u8), String>,
    by_seat: Vec<BTreeMap<Seat, u8>>,
    by_option: BTreeMap<Option<Vec<bool>>, u8>,
    by_number: BTreeMap<i32, u8>,
}

#[derive(Hatch)]
struct Board(Stored<Pieces>);

#[species("board", id = u32)]
impl Board {
    fn set_up(&mut self) {
        *self.0.write() = Pieces {
            by_square: [((1, 2), "pawn".into())].into(),
            by_seat: vec![[(Seat::Any, 1), (Seat::At { row: 1 << 64 }, 2)].into()],
            by_option: [(None, 1), (Some(vec![true]), 2)].into(),
            by_number: [(-1, 1)].into(),
        };
    }
}

on!(sqlite, postgres: a_key_that_is_no_text_is_its_own_json_in_sql);
async fn a_key_that_is_no_text_is_its_own_json_in_sql(site: &Site) {
    let nest = nest::<Board>(site).await;
    nest.by_id::<Board>(1).unwrap().set_up().await.unwrap();
    assert_eq!(filled::<PiecesRow>(&nest).await[0].by_square[&(1, 2)], "pawn");
    for (column, expected) in [
        ("by_square", json!({"[1,2]": "pawn"})),
        ("by_seat", json!([{"Any": 1, r#"{"At":{"row":"18446744073709551616"}}"#: 2}])),
        ("by_option", json!({"null": 1, "[true]": 2})),
        ("by_number", json!({"-1": 1})),
    ] {
        let found = site.sql(&format!("SELECT {column} FROM shop_boards")).unwrap();
        assert_eq!(serde_json::from_str::<Value>(&found).unwrap(), expected);
    }
}
