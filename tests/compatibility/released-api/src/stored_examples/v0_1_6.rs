//! The examples open what they have stored in version 0.1.6. The bank stores a concert, and its ledger as a table.
//! The states of the others are unchanged. Clubs store tables, a claim, found birds and an expected user.
//!
//! The fixture never changes. Nests of version 0.1.6 have written it, each in a flock of its own. They
//! kept keys for 100 years.

#[path = "../../../../../examples/bank/src/sale.rs"]
mod sale;

use flock_actix::calls::CallError;
use flock_actix::check::ViewVerdict;
use flock_actix::{Builder, Flock};
use harness::{PATIENCE, TempDir};

use self::sale::{CONCERT, Concert, Purchase, SELLER};
use crate::species::club::{ByTown, Club, ClubCalls as _, IsAway, club, open};
use crate::stored_examples::bank::Account;
use crate::stored_examples::ledger::{BalanceRow, LineRow};

/// Account 1 has bought the first ticket.
#[tokio::test]
async fn the_bank_has_its_sold_ticket_and_its_ledger() {
    let folder = TempDir::new().unwrap();
    let nest = bank(builder("bank", &folder)).local().await.unwrap();
    assert_eq!(buy(&nest, 2).await, Some(2));
    assert_eq!(buy(&nest, 1).await, Some(1));
    nest.view::<LineRow>().filled().await.unwrap();
    let lines = nest.view::<LineRow>().all().await.unwrap();
    let lines: Vec<_> = lines.iter().map(|line| (line.account, line.cents)).collect();
    assert_eq!(lines, [(SELLER, 100), (SELLER, 100), (1, -100), (2, -100)]);
}

/// Otherwise an upgrade of Flock would make the queries of all tables fail for a while.
#[tokio::test]
async fn tables_keep_their_rows() {
    let folder = TempDir::new().unwrap();
    let report = clubs(&folder).check().await.unwrap();
    let verdicts: Vec<_> = report.views.iter().map(|view| view.verdict).collect();
    assert_eq!(verdicts, [ViewVerdict::Kept; 5], "{report}");

    let folder = TempDir::new().unwrap();
    let nest = clubs(&folder).local().await.unwrap();
    let rows = nest.view::<ByTown>().key("York").range(500..).all().await.unwrap();
    assert!(matches!(rows[..], [ByTown { id: 1, fee: 500, .. }]), "{rows:?}");
}

/// Club 1 has claimed York, and club 2 has tried to.
#[tokio::test]
async fn clubs_have_their_claim_and_the_outcomes_of_their_transactions() {
    const YORK: &str =
        "flock.claim.1.town.c02b1d4f90602a37f82857486e2d2947d9ecba3fcbabf55ab4c97acadbfc1436";
    let folder = TempDir::new().unwrap();
    let nest = clubs(&folder).local().await.unwrap();
    assert_eq!(nest.owner_of("town", "York").await, Ok(Some(1)));
    assert_eq!(open(&nest, 1, "Bath").await, Err(CallError::KeyReused));
    assert_eq!(open(&nest, 1, "York").await, Ok(Ok(())));

    // Operators compute this name to free a value.
    assert_eq!(nest.claims_of("town", 1).await.unwrap()[0].as_str(), YORK);
    nest.delete(YORK).deadline(PATIENCE).await.unwrap();
    assert_eq!(open(&nest, 2, "York").await.unwrap().unwrap_err().kind(), "town");
    assert_eq!(open(&nest, 3, "York").await, Ok(Ok(())));
}

#[tokio::test]
async fn a_club_hears_of_the_return_of_its_absent_user() {
    let folder = TempDir::new().unwrap();
    let nest = clubs(&folder).local().await.unwrap();
    let club = club(&nest, 1);
    let is_away = async || club.is_away("ada".into()).deadline(PATIENCE).await.unwrap();
    assert!(is_away().await);
    let _follower = club.follow(IsAway { user: "ada".into() }).present_as("ada", ()).await.unwrap();
    let returned = async {
        while is_away().await {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, returned).await.expect("the club hears of it");
}

fn bank(nest: Builder) -> Builder {
    nest.species::<Account>().species::<Concert>().view::<BalanceRow>()
}

async fn buy(nest: &Flock, buyer: u32) -> Option<u32> {
    let purchase = Purchase {
        key: "ticket".into(),
        buyer: nest.by_id(buyer).unwrap(),
        concert: nest.by_id(CONCERT).unwrap(),
        seller: nest.by_id(SELLER).unwrap(),
    };
    purchase.make().await.unwrap().ok()
}

fn clubs(folder: &TempDir) -> Builder {
    builder("clubs", folder).species::<Club>()
}

fn builder(flock: &str, folder: &TempDir) -> Builder {
    let path = folder.path().join("examples.db");
    std::fs::write(&path, include_bytes!("../../fixtures/examples-0.1.6.sqlite")).unwrap();
    Flock::builder(flock).store(format!("sqlite:{}", path.display()))
}
