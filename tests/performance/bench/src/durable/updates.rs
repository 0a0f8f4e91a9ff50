//! Changes to many birds, against what a service does without Flock: one `UPDATE` for each request.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use flock_faults::Store;

use super::database::Database;
use super::nest::{Load, Nest, Species};
use super::pgbench::Pgbench;
use super::{Figures, Run, median};

/// The targets hold for the first number of callers.
const CALLERS: [u64; 2] = [64, 1024];

/// The baseline takes the best of these.
const CONNECTIONS: [u64; 5] = [4, 8, 16, 32, 64];

pub(super) fn measure(store: Store, run: &Run<'_>, figures: &mut Figures) -> Result<()> {
    if store != Store::Postgres {
        return Ok(());
    }
    let (birds, database) = (run.population, Database::new(store)?);
    ensure!(birds >= CALLERS[1], "--population must be at least {}", CALLERS[1]);
    let each_once = |callers| Load { species: Species::List, birds, callers, span: Duration::ZERO };
    let mut nest = Nest::start(&database)?;
    nest.run(each_once(CALLERS[1]))?;
    nest.leave()?;

    let updates = Updates::new(birds)?;
    let trials = CONNECTIONS.map(|connections| {
        anyhow::Ok((updates.run(connections, Duration::ZERO)? as u64, connections))
    });
    let (_, connections) =
        trials.into_iter().try_fold((0, 0), |best, trial| trial.map(|trial| best.max(trial)))?;
    figures.show("connections with the most UPDATEs", connections as f64);
    for callers in CALLERS {
        let rounds = run.repeat(&figures.heading, || {
            let (mut nest, load) = (Nest::start(&database)?, each_once(callers));
            let (waking, awake) = (nest.run(load)?, nest.run(Load { span: run.span, ..load })?);
            nest.leave()?;
            Ok(([awake.per_second, waking.per_second], updates.run(connections, run.span)?))
        })?;
        figures.show(
            &format!("{callers} callers: UPDATEs per second"),
            median(&rounds, |round| round.1),
        );
        for (at, (birds, target)) in [("awake", 1.7), ("sleeping", 0.6)].into_iter().enumerate() {
            let what = format!("{callers} callers: changes to {birds} birds");
            figures.show(&format!("{what} per second"), median(&rounds, |round| round.0[at]));
            let (what, ratio) =
                (format!("{what} ÷ UPDATEs"), median(&rounds, |round| round.0[at] / round.1));
            if callers == CALLERS[0] {
                figures.at_least(&what, ratio, target);
            } else {
                figures.show(&what, ratio);
            }
        }
    }
    Ok(())
}

/// `pgbench` with a prepared statement, on a table with a row for each bird.
struct Updates {
    program: Pgbench,
    script: PathBuf,
    database: Database,
}

impl Updates {
    fn new(rows: u64) -> Result<Self> {
        let database = Database::new(Store::Postgres)?;
        database.execute(&format!(
            "CREATE TABLE items (id bigint PRIMARY KEY, title text, done boolean, tags text[], price integer)
                 WITH (fillfactor = 70);
             INSERT INTO items SELECT id, 'item number 0 of the list', false, '{{a,bb}}', 1
                 FROM generate_series(1, {rows}) AS id"
        ))?;
        database.execute("VACUUM ANALYZE")?;
        let script = database.folder.path().join("update.sql");
        let update = "UPDATE items SET price = price + 1 WHERE id = :id RETURNING price";
        std::fs::write(&script, format!("\\set id random(1, {rows})\n{update};\n"))?;
        Ok(Self { program: Pgbench::of(&database)?, script, database })
    }

    /// Returns the updates per second.
    fn run(&self, connections: u64, span: Duration) -> Result<f64> {
        let script = format!("--file={}", self.script.display());
        self.program.per_second(&self.database.url(), &script, connections, span)
    }
}
