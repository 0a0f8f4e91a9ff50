//! The demonstration: transfers during network partitions and `kill -9`, an audit, and a sale.
//!
//! - `clients`: send and retry transfers, and keep their own books.
//! - `audit`: compares the accounts with these books.
//! - `buyers`: the sale.

mod audit;
mod buyers;
mod clients;

use std::time::Instant;

use anyhow::{Result, ensure};
use harness::{Cluster, Http, NESTS, TempDir};

use self::clients::{Books, send_during, transfer_of};
use crate::account::ACCOUNTS;

/// Runs the demonstration and returns its results. Fails if the audit finds a discrepancy.
pub(crate) fn run(transfers: usize, cuts: usize, kills: usize) -> Result<serde_json::Value> {
    ensure!(cuts + kills > 0, "at least one cut or kill is needed");
    ensure!(transfers >= 1000 * (cuts + kills), "each cut or kill needs at least 1000 transfers");
    let (steps, folder) = (2 * (cuts + kills) + 1, TempDir::new()?);
    let file = format!("sqlite:{}", folder.path().join("bank.db").display());
    let cluster =
        Cluster::start(&[("DATABASE_URL", &std::env::var("DATABASE_URL").unwrap_or(file))])?;
    audit::ensure_unused(&cluster)?;
    println!("{transfers} transfers between {ACCOUNTS} accounts on 3 nests");

    // The transfers are split into equal batches. Each batch either injects one fault (a partition
    // or a killed nest) or recovers from the previous fault.
    let (begun, mut books, mut step) = (Instant::now(), Books::default(), 0);
    let mut under_load = |title: String, event: &(dyn Fn() -> Result<()> + Sync)| {
        println!("  {title}");
        let share = transfers * step / steps..transfers * (step + 1) / steps;
        step += 1;
        send_during(&cluster, share, &mut books, event)
    };
    for nest in NESTS.into_iter().rev().cycle().take(cuts) {
        let cut = || cluster.cut(nest).and_then(|()| cluster.wait_for_split(nest));
        under_load(format!("{nest} is cut off: both sides run every account"), &cut)?;
        under_load("the network heals".into(), &|| cluster.heal())?;
    }
    let fenced = cluster.superseded()?;
    for nest in NESTS.into_iter().cycle().take(kills) {
        under_load(format!("kill -9 {nest}"), &|| cluster.kill(nest))?;
        under_load(format!("{nest} restarts"), &|| cluster.start_nest(nest))?;
    }
    under_load("kill -9 all nests, and start them again".into(), &|| cluster.restart_all())?;
    let seconds = begun.elapsed().as_secs_f64();

    send_mistakes(&cluster)?;
    audit::run(&cluster, &books, transfers)?;
    ensure!(cuts == 0 || fenced > 0, "no bird had two instances during a cut");
    buyers::run(&cluster)?;
    Ok(serde_json::json!({
        "transfers": transfers,
        "paid": books.paid,
        "retries": books.retries,
        "fenced": fenced,
        "seconds": seconds,
    }))
}

fn send_mistakes(cluster: &Cluster) -> Result<()> {
    println!("invalid transfers");
    let (payer, payee, _) = transfer_of(0);
    for query in [
        &format!("key=0&payer={payer}&payee={payee}&cents=9999"),
        "key=a&payer=1&payee=100&cents=1",
        "key=b&payer=100&payee=1&cents=1",
        "key=c&payer=1&payee=2&cents=-1",
    ] {
        let url = cluster.url(NESTS[0], &format!("/transfer?{query}"))?;
        let (status, body) = Http::default().put(&url)?.finish()?;
        println!("  {query}: {status} {body}");
    }
    Ok(())
}
