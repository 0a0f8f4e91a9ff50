//! The demonstration: a client reads prices while two of three servers are killed.

use std::io::{BufRead, Lines};
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use harness::{Cluster, Http, NESTS, PATIENCE, TempDir};

pub(crate) fn run() -> Result<()> {
    let dir = TempDir::new()?;
    let cluster = Cluster::start(&[("TICKER_DB", &dir.path().join("db").to_string_lossy())])?;
    let mut client = Client::connect(&cluster, NESTS[0], "alice", 0)?;
    client.show(3)?;

    let owner = cluster.owner("alice")?;
    client = Client::connect(&cluster, cluster.others(owner)[1], "alice", client.position)?;
    client.show(3)?;

    println!("kill -9 {owner}, which runs alice's ticker; her connection stays open");
    cluster.kill(owner)?;
    client.show(3)?;
    // Read past the events that may have been buffered before the kill.
    (0..10).try_for_each(|_| client.next_price().map(drop))?;
    println!("  and 10 more, without a gap or a repeat");

    println!("kill -9 {}, to which alice is connected", client.nest);
    cluster.kill(client.nest)?;
    let last = cluster.others(client.nest)[0];
    Client::connect(&cluster, last, "alice", client.position)?.show(3)?;
    Client::connect(&cluster, last, "bob", 0)?.show(3)
}

struct Client {
    nest: &'static str,
    position: i64,
    lines: Lines<Box<dyn BufRead>>,
}

impl Client {
    fn connect(cluster: &Cluster, nest: &'static str, user: &str, position: i64) -> Result<Self> {
        let id = position.to_string();
        let header = (position > 0).then_some(("Last-Event-ID", id.as_str()));
        match header {
            Some((name, id)) => println!("{user} reconnects to {nest} with {name}: {id}"),
            None => println!("{user} connects to {nest}"),
        }
        let answer =
            Http::default().get(&cluster.url(nest, &format!("/prices/{user}"))?, header)?;
        Ok(Self { nest, position, lines: answer.into_reader().lines() })
    }

    fn show(&mut self, count: usize) -> Result<()> {
        for _ in 0..count {
            let price = self.next_price()?;
            print!("  #{} {price}", self.position);
        }
        println!();
        Ok(())
    }

    /// Reads one event. Fails if a position is skipped or repeated.
    fn next_price(&mut self) -> Result<String> {
        self.position += 1;
        let deadline = Instant::now() + PATIENCE;
        for line in &mut self.lines {
            ensure!(Instant::now() < deadline, "the stream has no more prices");
            match line?.split_once(": ") {
                Some(("id", id)) => {
                    ensure!(id.parse() == Ok(self.position), "#{id} is out of order")
                }
                Some(("data", price)) => return Ok(price.into()),
                _ => {}
            }
        }
        bail!("the stream has ended")
    }
}
