//! Logs, and rows for the inbox.

use std::fmt::Debug;
use std::ops::Range;

use flock_actix::inbox::InboxRow;
use flock_actix::logs::{LogError, LogPage, LogReader, StoredLog};
use flock_actix::store::StoreError;
use flock_actix::web::HttpError;
use flock_actix::{BirdRef, CallError, Hatching, StoredMap};

use super::wallet::{Wallet, WalletCalls as _};
use crate::gives;

implement!(InboxRow, LogError, LogPage<i64> => Clone, Debug, Eq, Send, Sync);
implement!(LogError => std::error::Error, Into<HttpError>);
implement!(LogPage<i64> => serde::Serialize);
implement!(LogReader<i64> => Debug, Send, Sync);
implement!(StoredLog<i64> => Debug);

fn write(
    bird: &Hatching,
    map: &mut StoredMap<u8, i32>,
) -> anyhow::Result<impl DoubleEndedIterator<Item = i64> + ExactSizeIterator + use<>> {
    let mut log: StoredLog<i64> = bird.log::<i64>("ledger")?;
    let _: (u64, Range<u64>, u64, bool) = (log.push(1), log.positions(), log.len(), log.is_empty());
    let _: bool = log.move_from(map, |_: u8, value: i32| value.into());
    let () = log.trim_before(1_u64);
    Ok(log.newest())
}

fn read(wallet: &BirdRef<Wallet>, LogPage { items, positions, all, .. }: LogPage<i64>) {
    let reader = LogReader::<i64>::new(wallet, "ledger");
    gives::<Result<LogPage<i64>, LogError>>(reader.newest(1_usize));
    gives::<Result<LogPage<i64>, LogError>>(reader.before(1_u64, 1_usize));
    gives::<Result<LogPage<i64>, LogError>>(reader.from(1_u64, 1_usize));
    let _: (Vec<i64>, Range<u64>, Range<u64>) = (items, positions, all);
}

fn errors(text: fn() -> String, error: StoreError) -> [LogError; 5] {
    use LogError::{Closed, NoStore, Store, UnknownLog, Unreadable};
    [UnknownLog(text()), Unreadable(text()), NoStore, Store(error), Closed]
}

fn row(wallet: &BirdRef<Wallet>) -> Result<(String, &'static str, String), CallError> {
    wallet.book(1).into_inbox_row().map(|InboxRow { bird, method, args, .. }| (bird, method, args))
}
