//! Follows the README: two processes share one count, which survives Ctrl-C on either.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::{PATIENCE, Process, reserve_address};

struct Terminal {
    process: Process,
    count: u64,
}

impl Terminal {
    fn start(address: &str, seeds: &str) -> Result<Self> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_two-terminals"));
        command.envs([("FLOCK_BIND", address), ("FLOCK_SEEDS", seeds)]);
        Ok(Self { process: Process::start(&mut command)?, count: 0 })
    }

    /// Fails unless the line is a higher count, or the bird's greeting.
    fn take(&mut self, line: &str) -> Result<()> {
        if line != "the counter now runs here" {
            let count = line.parse().with_context(|| format!("a call has failed: {line}"))?;
            ensure!(count > self.count, "the count went from {} to {count}", self.count);
            self.count = count;
        }
        Ok(())
    }

    /// Reads all that was printed so far, and then waits for two further counts.
    fn goes_on_counting(&mut self) -> Result<()> {
        while let Ok(line) = self.process.next_line(Duration::ZERO) {
            self.take(&line)?;
        }
        for _ in 0..2 {
            let before = self.count;
            while self.count == before {
                let line = self.process.next_line(PATIENCE)?;
                self.take(&line)?;
            }
        }
        Ok(())
    }

    fn press_ctrl_c(self) -> Result<()> {
        self.process.signal("INT")?;
        self.process.ends(PATIENCE)
    }
}

#[test]
fn the_readme_shows_this_program() {
    assert!(
        include_str!("../../../README.md").contains(include_str!("../src/bin/two-terminals.rs"))
    );
}

#[test]
fn the_count_survives_ctrl_c_in_either_terminal() -> Result<()> {
    let addresses = [(); 2].map(|()| reserve_address().to_string());
    let seeds = addresses.join(",");
    let mut first = Terminal::start(&addresses[0], &seeds)?;
    let mut second = Terminal::start(&addresses[1], &seeds)?;
    first.goes_on_counting()?;
    second.goes_on_counting()?;

    first.press_ctrl_c()?;
    second.goes_on_counting()?;

    let mut first = Terminal { count: second.count, ..Terminal::start(&addresses[0], &seeds)? };
    first.goes_on_counting()?;
    second.press_ctrl_c()?;
    first.goes_on_counting()
}
