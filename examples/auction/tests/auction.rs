//! Release 2 goes through a canary, a rollback and a deploy on PostgreSQL. Clients use what it adds at once, and retry
//! nothing.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, RwLock};
use std::thread;

use anyhow::{Context as _, Result, ensure};
use harness::{Answer, Core, Http, PATIENCE, Postgres, Process, reach, reserve_address};

const RELEASE_1: &str = env!("CARGO_BIN_EXE_auction");
const RELEASE_2: &str = env!("CARGO_BIN_EXE_auction-2");
const CLIENTS: usize = 4;
const VISITS_PER_STEP: usize = 120;

#[test]
fn a_release_that_adds_fails_no_request_and_loses_no_value() -> Result<()> {
    if !Postgres::is_installed() {
        return Ok(());
    }
    let _core = Core::take();
    let house = House { database: Postgres::start()?, servers: RwLock::default() };
    for name in ["nest-1", "nest-2", "nest-3"] {
        house.start(name, RELEASE_1)?;
    }

    let load = Load::default();
    thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| load.run(&house));
        }
        let outcome = roll_out(&house, &load);
        load.is_over.store(true, Ordering::Relaxed);
        outcome
    })?;
    assert_eq!(*load.failures.lock().unwrap(), [""; 0]);

    let servers = house.servers.read().unwrap();
    for (id, Lot { bids, has_condition }) in load.lots.into_inner()? {
        let condition = if has_condition { "\"mint\"" } else { "null" };
        let expected = format!(r#"{{"title":"vase","bids":{bids},"condition":{condition}}}"#);
        assert_eq!(servers[0].get(&format!("/lots/{id}"))?, expected, "lot {id}");
    }
    Ok(())
}

fn roll_out(house: &House, load: &Load) -> Result<()> {
    let replace = |name, release| {
        house.stop(name)?;
        house.start(name, release)?;
        load.wait_for_progress()
    };
    load.wait_for_progress()?;
    house.check(RELEASE_2, "reads all these values.")?;
    replace("nest-1", RELEASE_2)?;
    house.check(RELEASE_1, "keeps the fields that it doesn't know.")?;
    replace("nest-1", RELEASE_1)?;
    ["nest-1", "nest-2", "nest-3"].into_iter().try_for_each(|name| replace(name, RELEASE_2))
}

struct House {
    /// Those that get requests, as behind a load balancer.
    servers: RwLock<Vec<Server>>,
    database: Postgres,
}

impl House {
    fn command(&self, release: &str) -> Command {
        let mut command = Command::new(release);
        command.env("DATABASE_URL", self.database.url());
        command
    }

    fn check(&self, release: &str, verdict: &str) -> Result<()> {
        let output = self.command(release).arg("check").output()?;
        let report = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(output.status.success() && report.trim_end().ends_with(verdict), "{report}");
        Ok(())
    }

    fn start(&self, name: &'static str, release: &'static str) -> Result<()> {
        let address = reserve_address().to_string();
        let mut process =
            Process::start(self.command(release).args(["serve", name, "127.0.0.1:0", &address]))?;
        let url = process.next_line(PATIENCE)?;
        self.servers.write().unwrap().push(Server { name, release, url, process });
        Ok(())
    }

    fn stop(&self, name: &str) -> Result<()> {
        let server =
            self.servers.write().unwrap().extract_if(.., |server| server.name == name).next();
        let process = server.context("no such server")?.process;
        process.signal("TERM")?;
        process.ends(PATIENCE)
    }
}

struct Server {
    name: &'static str,
    release: &'static str,
    url: String,
    process: Process,
}

impl Server {
    fn get(&self, path: &str) -> Result<String> {
        self.request(path, |http, url| http.get(url, None))
    }

    fn request(&self, path: &str, send: fn(&Http, &str) -> Result<Answer>) -> Result<String> {
        let (status, body) = send(&Http::default(), &format!("{}{path}", self.url))?.finish()?;
        ensure!(status == 200, "{path} at {}: {status} {body}", self.name);
        Ok(body)
    }
}

#[derive(Default)]
struct Load {
    visits: AtomicUsize,
    lots: Mutex<BTreeMap<usize, Lot>>,
    failures: Mutex<Vec<String>>,
    is_over: AtomicBool,
}

/// What the clients were told about a lot.
struct Lot {
    bids: u32,
    has_condition: bool,
}

impl Load {
    fn run(&self, house: &House) {
        while !self.is_over.load(Ordering::Relaxed) {
            let id = self.visits.fetch_add(1, Ordering::Relaxed);
            let servers = house.servers.read().unwrap();
            if let Err(error) = self.visit(id, &servers[id % servers.len()]) {
                self.failures.lock().unwrap().push(format!("{error:#}"));
            }
        }
    }

    /// Describes a new lot, and bids on one of the last.
    fn visit(&self, id: usize, server: &Server) -> Result<()> {
        server.request(&format!("/lots/{id}?title=vase&condition=mint"), Http::put)?;
        let has_condition = server.release == RELEASE_2;
        let mut lots = self.lots.lock().unwrap();
        lots.insert(id, Lot { bids: 0, has_condition });
        let other =
            *lots.keys().rev().take(1 + id * 7 % (2 * VISITS_PER_STEP)).next_back().unwrap();
        lots.entry(other).and_modify(|lot| lot.bids += 1);
        drop(lots);

        server.request(&format!("/lots/{other}/bids/{id}"), Http::post)?;
        if has_condition {
            let (route, answer) = [("has-bids", "true"), ("postage/Courier", "1500")][id % 2];
            ensure!(server.get(&format!("/lots/{other}/{route}"))? == answer, "{route} is wrong");
        }
        Ok(())
    }

    fn wait_for_progress(&self) -> Result<()> {
        let visits = || Ok(self.visits.load(Ordering::Relaxed));
        reach(visits()? + VISITS_PER_STEP, visits).context("the clients are stuck")
    }
}
