//! All accounts try to buy a ticket at once.

use std::collections::BTreeMap;
use std::thread;

use anyhow::{Result, bail, ensure};
use harness::{Cluster, Http, NESTS, retry};

use super::audit::{check, statements};
use crate::account::ACCOUNTS;
use crate::sale::{PRICE_CENTS, SELLER, TICKETS};

pub(super) fn run(cluster: &Cluster) -> Result<()> {
    println!("a sale of {TICKETS} tickets to {} buyers, who all come at once", ACCOUNTS - 1);
    let before = statements(cluster)?;
    let tickets = rush(cluster, 0)?;
    println!("  each buyer repeats its request at another nest");
    ensure!(rush(cluster, 1)? == tickets, "a repeated request got another answer");

    check("tickets sold", TICKETS.into(), tickets.len() as i64)?;
    let missing = (1..=TICKETS).filter(|number| !tickets.values().any(|ticket| ticket == number));
    check("gaps in their numbers", 0, missing.count() as i64)?;
    let after = statements(cluster)?;
    let gain = |id: u32| after[id as usize].cents - before[id as usize].cents;
    check("cents for the seller", i64::from(TICKETS) * PRICE_CENTS, gain(SELLER))?;
    let price = |id| if tickets.contains_key(&id) { PRICE_CENTS } else { 0 };
    let wrong = buyers().filter(|id| gain(*id) != -price(*id));
    check("buyers who paid a wrong amount", 0, wrong.count() as i64)
}

fn buyers() -> impl Iterator<Item = u32> {
    (0..ACCOUNTS).filter(|id| *id != SELLER)
}

/// Returns the ticket of each buyer who has one.
fn rush(cluster: &Cluster, turn: usize) -> Result<BTreeMap<u32, u32>> {
    thread::scope(|scope| {
        let start = |buyer| (buyer, scope.spawn(move || retry(|| buy(cluster, buyer, turn))));
        let clients: Vec<_> = buyers().map(start).collect();
        let mut tickets = BTreeMap::new();
        for (buyer, client) in clients {
            if let Some(ticket) = client.join().expect("a client panicked")? {
                tickets.insert(buyer, ticket);
            }
        }
        Ok(tickets)
    })
}

fn buy(cluster: &Cluster, buyer: u32, turn: usize) -> Result<Option<u32>> {
    let nest = NESTS[(buyer as usize + turn) % NESTS.len()];
    let url = cluster.url(nest, &format!("/ticket?key=concert&buyer={buyer}"))?;
    match Http::default().put(&url)?.finish()? {
        (200, number) => Ok(Some(number.parse()?)),
        (402 | 410, _) => Ok(None),
        (status, body) => bail!("{url}: {status} {body}"),
    }
}
