//! Follows the tutorial's commands: three processes on one file, of which one is killed.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::{Http, PATIENCE, Process, TempDir, retry};

/// A process of the tutorial's program. Dropping it is a `kill -9`.
struct Nest {
    _process: Process,
    url: String,
}

impl Nest {
    fn start(name: &str, folder: &TempDir) -> Result<Self> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tutorial"));
        command.current_dir(folder.path());
        command.envs([("FLOCK_NEST", name), ("FLOCK_PAGE", "127.0.0.1:0"), ("WEB", "127.0.0.1:0")]);
        let mut process = Process::start(&mut command)?;
        let line = process.next_line(PATIENCE).context("it didn't start")?;
        let address =
            line.strip_prefix("listening on ").context("it didn't say where it listens")?;
        Ok(Self { _process: process, url: format!("http://{address}") })
    }

    fn place(&self, id: u64, customer: &str) -> Result<(u16, String)> {
        Http::default().post(&format!("{}/orders/{id}/{customer}", self.url))?.finish()
    }

    /// Places a new order. After a time-out, a refusal means that the first request has placed it.
    fn place_new(&self, id: u64, customer: &str) -> Result<()> {
        let mut has_timed_out = false;
        let answer = retry(|| {
            let answer = self.place(id, customer)?;
            has_timed_out |= answer.0 == 504;
            ensure!(answer.0 != 504, "{answer:?}");
            Ok(answer)
        })?;
        ensure!(
            answer == (200, "placed".into()) || (has_timed_out && answer.0 == 409),
            "{answer:?}"
        );
        Ok(())
    }

    /// Waits until the customer has exactly these orders, and all are confirmed.
    fn confirms(&self, customer: &str, ids: impl Iterator<Item = u64>) -> Result<()> {
        let row = |id| format!(r#"{{"id":{id},"customer":"{customer}","is_confirmed":true}}"#);
        let expected = format!("[{}]", ids.map(row).collect::<Vec<_>>().join(","));
        let url = format!("{}/customers/{customer}", self.url);
        retry(|| {
            let (_, orders) = Http::default().get(&url, None)?.finish()?;
            ensure!(orders == expected, "{orders}");
            Ok(())
        })
    }
}

#[test]
fn all_orders_are_confirmed_although_a_nest_is_killed() -> Result<()> {
    let folder = TempDir::in_memory()?;
    let first = Nest::start("nest-1", &folder)?;
    first.place_new(7, "ada")?;
    assert_eq!(first.place(7, "bob")?.0, 409);
    first.confirms("ada", 7..=7)?;

    let (second, third) = (Nest::start("nest-2", &folder)?, Nest::start("nest-3", &folder)?);
    for id in 11..=19 {
        first.place_new(id, "bob")?;
    }
    drop(second);
    third.confirms("bob", 11..=19)?;

    let mut check = Command::new(env!("CARGO_BIN_EXE_tutorial"));
    let checked = check.arg("--check").current_dir(folder.path()).output()?;
    ensure!(checked.status.success(), "{checked:?}");
    ensure!(String::from_utf8_lossy(&checked.stdout).contains("view orders"), "{checked:?}");
    Ok(())
}
