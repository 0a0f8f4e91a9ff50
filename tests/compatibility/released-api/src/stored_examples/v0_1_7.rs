//! The examples open what they have stored in version 0.1.7. The auction is new, and the states of the others are
//! unchanged. Stalls store chosen columns, a recipient, a claim that a bird owns, and the key of a patch.
//!
//! The fixture never changes. Nests of version 0.1.7 have written it, each in a flock of its own. They
//! kept keys for 100 years.

#[path = "../../../../../examples/auction/src/lot.rs"]
mod lot;
#[path = "../../../../../examples/auction/src/lot_2.rs"]
mod lot_2;

use actix_web::App;
use actix_web::test::{TestRequest, call_and_read_body_json, init_service};
use actix_web::web::{Data, ServiceConfig};
use flock_actix::check::ViewVerdict;
use flock_actix::{BirdRef, Builder, Flock};
use harness::{PATIENCE, TempDir};
use rusqlite::Connection;
use serde_json::{Value, json};

use crate::species::stall::{
    Cents, Decimal, LeaseRow, Raise, Stall, StallCalls as _, open, rent, stall,
};

/// Release 2 has described the lot. Release 1, which doesn't know its condition, has then taken the first bid.
#[actix_web::test]
async fn the_auction_has_its_keys_and_the_field_that_its_first_release_has_kept() {
    let folder = copy_of_the_store();
    let nest = builder("auction", &folder).species::<lot::Lot>().local().await.unwrap();
    for key in ["first", "second"] {
        ask(&nest, lot::routes, TestRequest::post().uri(&format!("/lots/1/bids/{key}"))).await;
    }
    nest.leave().await.unwrap();

    let nest = builder("auction", &folder).species::<lot_2::Lot>().local().await.unwrap();
    let shown = ask(&nest, lot_2::routes, TestRequest::get().uri("/lots/1")).await;
    assert_eq!(shown, json!({ "title": "Clock", "bids": 2, "condition": "mint" }));
}

/// Otherwise an upgrade of Flock would make the queries of such tables fail for a while.
#[tokio::test]
async fn a_table_with_chosen_columns_keeps_its_rows() {
    let folder = copy_of_the_store();
    let report = stalls(&folder).check().await.unwrap();
    let verdicts: Vec<_> = report.views.iter().map(|view| view.verdict).collect();
    assert_eq!(verdicts, [ViewVerdict::Kept], "{report}");

    let nest = stalls(&folder).local().await.unwrap();
    let row = |id, rent| LeaseRow { id, rent: Cents(rent), area: Decimal("12.50".into()) };
    assert_eq!(nest.view::<LeaseRow>().all().await.unwrap(), [row(1, 700), row(2, 500)]);

    // SQL reads the stored rows and a new one alike.
    assert_eq!(open(&nest, 3, "Figs").await, Ok(()));
    let file = Connection::open(folder.path().join("examples.db")).unwrap();
    let sql = "SELECT sum(rent), sum(area) FROM stalls_stalls";
    let sums = file.query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?)));
    assert_eq!(sums, Ok((1700_i64, 37.5_f64)));
}

#[tokio::test]
async fn a_stall_reaches_its_stored_recipient_and_knows_the_key_of_its_patch() {
    let folder = copy_of_the_store();
    let nest = stalls(&folder).local().await.unwrap();
    let first = stall(&nest, 1);
    let neighbour = first.neighbour().deadline(PATIENCE).await.unwrap().unwrap();
    assert_eq!(neighbour.send(Raise { cents: 5 }).deadline(PATIENCE).await, Ok(505));
    assert_eq!(rent(&nest, 2).await, 505);

    assert_eq!(first.raise(1).deadline(PATIENCE).await, Ok(701));
    assert_eq!(nest.patch(&first, r#"{"rent": 700}"#, "a rise", "rise").await, Ok(true));
    assert_eq!(rent(&nest, 1).await, 701);
}

#[tokio::test]
async fn a_stall_owns_its_claim_until_it_is_deleted() {
    let folder = copy_of_the_store();
    let nest = stalls(&folder).local().await.unwrap();
    let owner = nest.owner_of::<BirdRef<Stall>>("sign", "Tea").await;
    assert_eq!(owner, Ok(Some(stall(&nest, 1))));
    assert_eq!(open(&nest, 3, "Tea").await.unwrap_err().kind(), "sign");
    nest.delete("stall-1").deadline(PATIENCE).await.unwrap();
    assert_eq!(open(&nest, 4, "Tea").await, Ok(()));
}

async fn ask(nest: &Flock, routes: fn(&mut ServiceConfig), request: TestRequest) -> Value {
    let app = init_service(App::new().app_data(Data::new(nest.clone())).configure(routes)).await;
    call_and_read_body_json(&app, request.to_request()).await
}

fn stalls(folder: &TempDir) -> Builder {
    builder("stalls", folder).species::<Stall>()
}

fn copy_of_the_store() -> TempDir {
    let folder = TempDir::new().unwrap();
    std::fs::write(
        folder.path().join("examples.db"),
        include_bytes!("../../fixtures/examples-0.1.7.sqlite"),
    )
    .unwrap();
    folder
}

fn builder(flock: &str, folder: &TempDir) -> Builder {
    Flock::builder(flock).store(format!("sqlite:{}", folder.path().join("examples.db").display()))
}
