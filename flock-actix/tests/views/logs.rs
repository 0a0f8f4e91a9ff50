//! Logs: turns, pages, trimming, deletions, views and releases.

use flock_actix::birds::BirdName;
use flock_actix::calls::CallError;
use flock_actix::check::Verdict;
use flock_actix::logs::{LogError, LogReader, StoredLog};
use flock_actix::state::{OldState, Versioned, versioned};
use flock_actix::store::LOG_KEYS;
use flock_actix::{Flock, Hatch, species};
use harness::PATIENCE;
use serde::{Deserialize, Serialize};

use crate::site::{Site, filled};
use crate::waiting::wait_until;
use crate::wallets::*;

/// The cents of the view's rows, which must be the same in Rust and in SQL.
async fn viewed(site: &Site, nest: &Flock) -> Vec<i64> {
    let cents: Vec<_> = filled::<Entry>(nest).await.iter().map(|entry| entry.cents).collect();
    assert_eq!(nest.view::<Entry>().count().await, Ok(cents.len() as u64));
    if !matches!(site, Site::Memory(_)) {
        let in_sql = site.sql("SELECT count(*), coalesce(sum(cents), 0) FROM shop_ledger");
        assert_eq!(in_sql, Ok(format!("{}|{}", cents.len(), cents.iter().sum::<i64>())));
    }
    cents
}

/// How many items of wallet 1 take room in the store.
async fn stored_items(site: &Site) -> usize {
    let store = site.source().into_store().unwrap();
    store.open().await.unwrap();
    let name = BirdName::new("wallet-1").unwrap();
    store.entries("shop", &name, LOG_KEYS, 100_000).await.unwrap().len()
}

fn assert_undone<T: std::fmt::Debug>(result: Result<T, CallError>, words: &str) {
    let is_undone = matches!(&result, Err(CallError::NotEncodable(why)) if why.contains(words));
    assert!(is_undone, "{words}: {result:?}");
}

on!(memory, sqlite, postgres: items_commit_or_are_undone_with_their_turn);
async fn items_commit_or_are_undone_with_their_turn(site: &Site) {
    let nest = site.nest(with_view).await;
    let bird = wallet(&nest, 1);
    // These turns share commits.
    bird.do_send(WalletBookMessage { cents: 5 });
    bird.do_send(WalletBookMessage { cents: -9 });
    bird.do_send(WalletTrimMessage { before: 1, is_undone: true });
    // Clearing a map leaves the logs alone.
    bird.do_send(WalletSetOldLinesMessage { count: 2 });
    assert_eq!(bird.book(-2).await.unwrap(), Ok(3));
    bird.set_old_lines(0).await.unwrap();
    assert_undone(bird.book_all(0..50_001).deadline(PATIENCE).await, "50,000 items");
    assert_undone(bird.note(20 << 20).deadline(PATIENCE).await, "more than the limit");
    assert_eq!(bird.newest().await.unwrap(), (2, vec![-2, 5]));
    assert_eq!(viewed(site, &nest).await, [5, -2]);
    nest.leave().await.unwrap();

    let nest = site.nest(with_view).await;
    assert_eq!(items(&nest, 1).await, [5, -2]);
    assert_eq!(nest.count().await, 0, "reading wakes no bird");
    assert_eq!(wallet(&nest, 1).newest().await.unwrap(), (2, vec![-2, 5]));
}

on!(memory, sqlite, postgres: pages_go_in_both_directions_and_have_bounds);
async fn pages_go_in_both_directions_and_have_bounds(site: &Site) {
    let nest = site.nest(wallets).await;
    assert_eq!(ledger(&nest, 1).last_page(9).await.unwrap().all, 0..0);
    book_all(&nest, 1, 0..1500).await;
    wallet(&nest, 1).trim(10, false).await.unwrap().unwrap();
    let log = ledger(&nest, 1);
    for (page, positions) in [
        (log.last_page(50).await, 1450..1500),
        (log.last_page(50).await, 1450..1500),
        (log.last_page(usize::MAX).await, 500..1500),
        (log.before(13, 50).await, 10..13),
        (log.before(0, 50).await, 10..10),
        (log.from(0, 2).await, 10..12),
        (log.from(1499, 50).await, 1499..1500),
        (log.from(u64::MAX, 50).await, 1500..1500),
    ] {
        let page = page.unwrap();
        assert!(page.items.iter().copied().eq(positions.clone().map(u64::cast_signed)));
        assert_eq!((page.positions, page.all), (positions, 10..1500));
    }

    for _ in 0..12 {
        wallet(&nest, 1).note(1_000_000).deadline(PATIENCE).await.unwrap();
    }
    let notes = LogReader::<String>::new(&wallet(&nest, 1), "notes");
    assert_eq!(notes.last_page(12).await.unwrap().positions, 4..12);
    assert!(notes.from(0, 12).await.unwrap().positions.end < 12);
    let misread = async |name| LogReader::<bool>::new(&wallet(&nest, 1), name).last_page(1).await;
    assert!(matches!(misread("legder").await, Err(LogError::UnknownLog(_))));
    assert!(
        matches!(misread("ledger").await, Err(LogError::Unreadable(why)) if why.contains("1499"))
    );
    nest.leave().await.unwrap();

    let nest = site.nest(wallets).await;
    assert_eq!(wallet(&nest, 1).newest().await.unwrap(), (1490, (1436..1500).rev().collect()));
}

on!(memory, sqlite, postgres: a_long_log_vanishes_at_once_and_its_room_is_freed_later);
async fn a_long_log_vanishes_at_once_and_its_room_is_freed_later(site: &Site) {
    let nest = site.nest(with_view).await;
    book_all(&nest, 1, 0..2000).await;
    book_all(&nest, 2, 7..8).await;
    wallet(&nest, 1).trim(999, false).await.unwrap().unwrap();
    assert_eq!(viewed(site, &nest).await, (999..2000).chain([7]).collect::<Vec<_>>());

    nest.delete("wallet-1").await.unwrap();
    assert_eq!((items(&nest, 1).await, viewed(site, &nest).await), (vec![], vec![7]));
    book_all(&nest, 1, 3..5).await;
    assert_eq!((items(&nest, 1).await, viewed(site, &nest).await), (vec![3, 4], vec![3, 4, 7]));
    wait_until("the trash is gone", async || stored_items(site).await == 2).await;
    assert_eq!(viewed(site, &nest).await, [3, 4, 7]);

    book_all(&nest, 1, 0..2000).await;
    nest.erase("wallet-1").deadline(PATIENCE).await.unwrap();
    assert_eq!((stored_items(site).await, viewed(site, &nest).await), (0, vec![7]));
    if !matches!(site, Site::Memory(_)) {
        assert_eq!(site.sql("SELECT DISTINCT name FROM flock_view_rows").unwrap(), "wallet-2");
    }
}

on!(memory, sqlite, postgres: a_view_of_a_log_is_filled_when_it_is_new_and_after_a_rollback);
async fn a_view_of_a_log_is_filled_when_it_is_new_and_after_a_rollback(site: &Site) {
    for (trimmed, end) in [(200, 1300), (900, 2600)] {
        let nest = site.nest(wallets).await;
        book_all(&nest, 1, end - 1300..end).await;
        wallet(&nest, 1).trim(trimmed, false).await.unwrap().unwrap();
        nest.leave().await.unwrap();

        let nest = site.nest(with_view).await;
        assert_eq!(viewed(site, &nest).await, (trimmed.cast_signed()..end).collect::<Vec<_>>());
        nest.leave().await.unwrap();
    }
}

on!(memory, sqlite, postgres: a_map_moves_into_a_log_and_nothing_gets_in_between);
async fn a_map_moves_into_a_log_and_nothing_gets_in_between(site: &Site) {
    let nest = site.nest(wallets).await;
    wallet(&nest, 1).set_old_lines(5100).deadline(PATIENCE).await.unwrap();
    assert_eq!(wallet(&nest, 1).move_old_lines().deadline(PATIENCE).await, Ok(false));
    nest.leave().await.unwrap();

    let nest = site.nest(wallets).await;
    assert_undone(wallet(&nest, 1).book(1).await, "still moving");
    assert_eq!(wallet(&nest, 1).move_old_lines().await, Ok(true));
    wallet(&nest, 1).book(5100).await.unwrap().unwrap();
    assert_eq!(items(&nest, 1).await, (0..=5100).collect::<Vec<_>>());
}

/// Declares a build of the species `till`, whose log has items of this type.
macro_rules! till {
    ($build:ident, $item:ty) => {
        #[derive(Hatch)]
        struct $build {
            #[hatch(log = "sales")]
            sales: StoredLog<$item>,
        }

        #[species("till", id = u32)]
        impl $build {
            pub(crate) fn sell(&mut self, sale: $item) {
                self.sales.push(sale);
            }
        }
    };
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Cents(u64);

#[versioned]
impl Versioned for Cents {
    const VERSION: u32 = 2;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        Ok(Self(old.decode::<u64>()? * 100))
    }
}

till!(InEuros, u64);
till!(InCents, Cents);
till!(InBytes, u8);

on!(memory, sqlite, postgres: old_items_are_upgraded_and_the_check_reads_them_all);
async fn old_items_are_upgraded_and_the_check_reads_them_all(site: &Site) {
    let nest = site.builder().species::<InEuros>().local().await.unwrap();
    // Only the oldest is no byte, and a wake doesn't read that.
    for euros in [300].into_iter().chain([1; 70]) {
        nest.by_id::<InEuros>(1).unwrap().sell(euros).await.unwrap();
    }
    nest.leave().await.unwrap();

    let report = site.builder().species::<InBytes>().check().await.unwrap();
    assert_eq!(report.birds_with(Verdict::Unreadable), 1, "{report}");
    assert!(report.to_string().contains("the item 0"), "{report}");
    let report = site.builder().species::<InCents>().check().await.unwrap();
    assert_eq!(report.birds_with(Verdict::Unreadable), 0, "{report}");

    let nest = site.builder().species::<InCents>().local().await.unwrap();
    let till = nest.by_id::<InCents>(1).unwrap();
    till.sell(Cents(5)).await.unwrap();
    let page = LogReader::<Cents>::new(&till, "sales").last_page(2).await.unwrap();
    assert_eq!(page.items, [Cents(100), Cents(5)]);
}
