//! The memory of a nest that is asked for one new bird after the other, far beyond its budget. Each
//! bird has a state of one struct, and an empty map.

use std::num::NonZero;

use anyhow::{Context as _, Result};
use flock_faults::Store;

use super::{Edit, call, nest};
use crate::durable::database::Database;
use crate::figures::Figures;
use crate::{Bench, Options, Progress, Report, thousands};

pub(crate) const BENCH: Bench = Bench {
    name: "memory",
    what: "memory after calls to millions of durable birds on PostgreSQL, with a budget",
    options: &[("--birds", "5000000"), ("--budget-mib", "256"), ("--callers", "256")],
    run,
};

/// The size of an awake bird is measured between these two numbers of birds. The first ones also pay
/// for buffers and connections.
const FEW: [u64; 2] = [2_000, 22_000];

const MIB: f64 = (1 << 20) as f64;

fn run(options: &Options, progress: &Progress) -> Result<Report> {
    let birds = options.get::<u64>("--birds")?.max(10 * FEW[1]);
    let callers = options.get::<NonZero<u64>>("--callers")?.get();
    let budget = options.get::<usize>("--budget-mib")?.saturating_mul(1 << 20);
    let (database, mut figures) = (Database::new(Store::Postgres)?, Figures::default());
    actix::System::new().block_on(async {
        let flock = nest(&database).memory_bytes(budget).local().await?;
        let (mut memory, mut done, mut seconds) = (Vec::new(), 0, 0.0);
        for until in FEW.into_iter().chain((1..=10).map(|tenths| birds * tenths / 10)) {
            let time = call(&flock, (done..until, callers), |id| id, Edit::Fill(1)).await?;
            let bytes = own_memory("VmRSS")?;
            progress.now(format_args!("{} birds: {:.0} MiB", thousands(until), bytes / MIB));
            (done, seconds) = (until, seconds + time.as_secs_f64());
            memory.push(bytes);
        }
        let (each, tenth, all) = (memory[1] - memory[0], memory[2], memory[11]);
        figures.show("bytes of an awake bird", each / (FEW[1] - FEW[0]) as f64);
        figures.show("calls per second", birds as f64 / seconds);
        figures.show(&format!("memory after {} birds, MiB", thousands(birds / 10)), tenth / MIB);
        figures.show(&format!("memory after {} birds, MiB", thousands(birds)), all / MIB);
        figures.at_most("the second ÷ the first", all / tenth, 1.2);
        figures.show("most memory at any time, MiB", own_memory("VmHWM")? / MIB);
        Ok(figures.into_report())
    })
}

/// A size that Linux keeps about this process, in bytes.
pub(crate) fn own_memory(field: &str) -> Result<f64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let size = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    let size = size.and_then(|size| size.trim().strip_suffix(" kB")).context("no such size")?;
    Ok(size.parse::<f64>()? * 1024.0)
}
