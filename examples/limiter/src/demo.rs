//! The demonstration: one limit on three servers, then `kill -9` and a network partition.

use std::thread;

use anyhow::Result;
use harness::{Cluster, Http, NESTS};

/// The durations are generous, so that the output doesn't depend on the speed of the machine.
const SETTINGS: &[(&str, &str)] =
    &[("LIMIT_REQUESTS", "5"), ("LIMIT_SECONDS", "3600"), ("LIMIT_DEADLINE_MS", "2000")];

pub(crate) fn run() -> Result<()> {
    let cluster = Cluster::start(SETTINGS)?;
    println!("5 requests per hour for each key; requests go to all nests in turn");
    burst(&cluster, &NESTS, "alice")?;
    burst(&cluster, &NESTS, "bob")?;
    println!(
        "  a key that is too long: {}",
        status(&cluster, NESTS[0], "/open", &"x".repeat(300))?
    );

    let owner = cluster.owner("alice")?;
    let others = cluster.others(owner);
    println!("kill -9 {owner}: alice gets a new, full bucket on another nest");
    cluster.kill(owner)?;
    burst(&cluster, &others, "alice")?;

    println!("{owner} restarts: the empty bucket moves back");
    cluster.start_nest(owner)?;
    burst(&cluster, &NESTS, "alice")?;

    println!("{owner} is cut off: the bucket doesn't answer {}", others[0]);
    cluster.cut(owner)?;
    // Both requests must arrive while the bucket is unreachable, so send them concurrently. After
    // about six seconds, another nest starts a replacement bucket.
    thread::scope(|scope| {
        let closed = scope.spawn(|| status(&cluster, others[0], "/closed", "alice"));
        println!("  /open: {}", status(&cluster, others[0], "/open", "alice")?);
        println!("  /closed: {}", closed.join().expect("the client panicked")?);
        Ok(())
    })
}

fn burst(cluster: &Cluster, nests: &[&str], key: &str) -> Result<()> {
    print!("  {key}:");
    for nest in nests.iter().cycle().take(8) {
        print!(" {}", status(cluster, nest, "/closed", key)?);
    }
    println!();
    Ok(())
}

fn status(cluster: &Cluster, nest: &str, path: &str, key: &str) -> Result<u16> {
    Ok(Http::default().get(&cluster.url(nest, path)?, Some(("X-Api-Key", key)))?.finish()?.0)
}
