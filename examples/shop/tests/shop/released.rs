//! The shop goes on with a store that version 0.1.3 has written.

use anyhow::Result;
use flock_actix::check::Verdict;
use flock_actix::testing::TestFlock;
use flock_actix::{Builder, Flock};
use harness::{PATIENCE, TempDir};
use shop::customer::{Customer, CustomerCalls};
use shop::lists::Database;
use shop::order::{ByCustomer, Money, Step};
use shop::provider::Provider;
use shop::show::{Seat, Show, ShowCalls};
use sqlx::SqlitePool;
use uuid::Uuid;

use crate::nests::{PROVIDER_KEY, sandbox};
use crate::orders::{DAY, begin_at_noon};

/// Never change this fixture: users have such files.
///
/// Ada has four orders, for the seats 1 to 4 of the first show. The first is paid, the second unpaid, the third
/// being charged, and the fourth being refunded. The provider was down, so their jobs wait. The holds have
/// run out since, and the office's report is due.
const STORE: &[u8] = include_bytes!("../fixtures/version-0.1.3.db");

const ADA: Uuid = Uuid::from_u128(1);

/// Returns the URL of a copy of the store.
fn copy_store(folder: &TempDir) -> Result<String> {
    let path = folder.path().join("shop.db");
    std::fs::write(&path, STORE)?;
    Ok(format!("sqlite:{}", path.display()))
}

#[tokio::test]
async fn a_store_of_version_0_1_3_passes_the_check() -> Result<()> {
    let folder = TempDir::in_memory()?;
    let nest = Flock::builder("shop").store(&copy_store(&folder)?);
    let provider = Provider::new(&sandbox().url, PROVIDER_KEY)?;
    let report = shop::describe(nest, provider).check().await?;
    let faults = [Verdict::Unreadable, Verdict::Dropped, Verdict::Unchecked];
    assert_eq!(faults.map(|fault| report.birds_with(fault)), [0; 3], "{report}");
    assert_eq!(report.species.iter().map(|species| species.birds).sum::<u64>(), 7, "{report}");
    Ok(())
}

#[tokio::test]
async fn the_work_in_a_store_of_version_0_1_3_is_finished() -> Result<()> {
    let folder = TempDir::in_memory()?;
    let store = copy_store(&folder)?;
    let sandbox = sandbox();
    let provider = Provider::new(&sandbox.url, PROVIDER_KEY)?;
    let flock = shop::describe(Flock::builder("shop").store(&store), provider).local().await?;
    let show = flock.by_id::<Show>(0)?;
    let finished = async {
        flock.view::<ByCustomer>().filled().await?;
        while sandbox.ledger().mails.len() < 2 || show.seat_map().await?.len() > 1 {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(PATIENCE, finished).await??;

    assert_eq!(show.seat_map().await?, [(1, Seat::Sold)].into());
    let mut mails = sandbox.ledger().mails.clone();
    mails.sort();
    let [(to_ada, tickets), (to_owner, sales)] = &mails[..] else { panic!("{mails:?}") };
    assert_eq!([to_ada, to_owner], ["ada@example.com", "owner@example.com"]);
    assert!(
        tickets.contains(&Uuid::from_u128(101).to_string()) && sales.ends_with(": 1"),
        "{mails:?}"
    );
    assert_eq!(flock.by_id::<Customer>(ADA)?.email().await?.as_ref(), Some(to_ada));
    let orders = flock.view::<ByCustomer>().key(ADA).all().await?;
    let steps: Vec<_> = orders.iter().map(|order| order.step).collect();
    assert_eq!(steps, [Step::Paid, Step::Expired, Step::Expired, Step::Cancelled]);
    assert_eq!(orders[3].payments, [("ch_late".into(), Money::Refunding)].into());
    let revenue = Database::open(&store)?.revenue().await?;
    assert!(matches!(&revenue[..], [(_, title, 1, 2800)] if title == "The Seagull"), "{revenue:?}");
    Ok(())
}

/// Version 0.1.3 has set the schedule as a reminder in `hatch`.
#[actix_web::test]
async fn the_office_of_version_0_1_3_reports_once_a_night() -> Result<()> {
    let folder = TempDir::in_memory()?;
    let store = copy_store(&folder)?;
    // Only a `TestFlock` can pass the nights, and its name is always "test".
    let database = SqlitePool::connect(&store).await?;
    let rename = sqlx::query("UPDATE flock_birds SET flock = 'test' WHERE name = 'office'");
    assert_eq!(rename.execute(&database).await?.rows_affected(), 1);
    database.close().await;

    let sandbox = sandbox();
    let provider = Provider::new(&sandbox.url, PROVIDER_KEY)?;
    let describe = move |nest: Builder| shop::describe(nest.store(&store), provider.clone());
    let mut nests = TestFlock::with(1, describe.clone()).await;
    begin_at_noon(&nests, &sandbox).await?;
    for night in 1..=3 {
        nests.advance(DAY).await;
        assert_eq!(sandbox.ledger().mails.len(), night);
        nests.restart_all().await;
    }
    // A reminder that was left beside the schedule would have no method.
    let report = describe(Flock::builder("test")).check().await?;
    assert_eq!(report.species.iter().map(|species| species.birds).sum::<u64>(), 1, "{report}");
    assert_eq!(report.birds_with(Verdict::Unreadable), 0, "{report}");
    Ok(())
}
