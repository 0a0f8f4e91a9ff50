//! Clients that retry each transfer until it is paid or declined, and keep their own books.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard};
use std::thread;

use anyhow::{Result, bail, ensure};
use harness::{Cluster, Http, NESTS, retry};

use crate::account::ACCOUNTS;

const CLIENTS: usize = 16;

/// What the clients know from the bank's answers.
#[derive(Default)]
pub(super) struct Books {
    /// Cents received minus cents paid, for each account.
    pub(super) changes: BTreeMap<u32, i64>,
    pub(super) paid: usize,
    pub(super) retries: usize,
}

/// Sends one transfer for each idempotency key in `keys`. Halfway through, one client runs the
/// `event` callback (which kills a nest, for example) while the other clients keep sending.
pub(super) fn send_during(
    cluster: &Cluster,
    keys: Range<usize>,
    books: &mut Books,
    event: &(dyn Fn() -> Result<()> + Sync),
) -> Result<()> {
    let middle = keys.start.midpoint(keys.end);
    let (keys, books) = (Mutex::new(keys), Mutex::new(books));
    let run_client = || {
        let client = Client { cluster, http: Http::default(), books: &books };
        for key in std::iter::from_fn(|| lock(&keys).next()) {
            if key == middle {
                event()?;
            }
            client.transfer(key)?;
        }
        Ok(())
    };
    thread::scope(|scope| {
        let clients = [(); CLIENTS].map(|()| scope.spawn(run_client));
        clients.into_iter().try_for_each(|client| client.join().expect("a client panicked"))
    })
}

/// The payer, the payee and the cents of a transfer. They look random, but are the same in each run.
pub(super) fn transfer_of(key: usize) -> (u32, u32, i64) {
    let random = |field: u64| {
        let number = (3 * key as u64 + field).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        ((number ^ number >> 32).wrapping_mul(0xd6e8_feb8_6659_fd93) >> 32) as u32
    };
    let payer = random(1) % ACCOUNTS;
    (payer, (payer + 1 + random(2) % (ACCOUNTS - 1)) % ACCOUNTS, i64::from(1 + random(3) % 2000))
}

struct Client<'a, 'b> {
    cluster: &'a Cluster,
    http: Http,
    books: &'a Mutex<&'b mut Books>,
}

impl Client<'_, '_> {
    fn transfer(&self, key: usize) -> Result<()> {
        let (payer, payee, cents) = transfer_of(key);
        let path = format!("/transfer?key={key}&payer={payer}&payee={payee}&cents={cents}");

        let is_paid = self.send(&path, key)?;
        // Some transfers are sent again, as if the answer had been lost.
        if key.is_multiple_of(100) {
            ensure!(self.send(&path, key + 1)? == is_paid, "{path} got two different answers");
        }
        if is_paid {
            let mut books = lock(self.books);
            books.paid += 1;
            *books.changes.entry(payer).or_default() -= cents;
            *books.changes.entry(payee).or_default() += cents;
        }
        Ok(())
    }

    /// Tries each nest in turn until the transfer is paid or declined. Returns `true` if it was
    /// paid.
    fn send(&self, path: &str, mut turn: usize) -> Result<bool> {
        retry(|| {
            turn += 1;
            let url = self.cluster.url(NESTS[turn % NESTS.len()], path)?;
            self.put(&url).inspect_err(|_| lock(self.books).retries += 1)
        })
    }

    fn put(&self, url: &str) -> Result<bool> {
        match self.http.put(url)?.finish()? {
            (200, _) => Ok(true),
            (402, _) => Ok(false),
            (status, body) => bail!("{url}: {status} {body}"),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("a client panicked")
}
