//! The CPU time of a process, in nanoseconds. The ticks in `/proc/<pid>/stat` are too coarse.

use std::fs;
use std::time::Duration;

use anyhow::Context as _;

/// CPU time used by a process's current threads, including kernel time. Threads that have ended
/// aren't included.
pub(crate) fn cpu_of(pid: u32) -> anyhow::Result<Duration> {
    let mut nanos = 0;
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        let stat = fs::read_to_string(thread?.path().join("schedstat"))?;
        let ran = stat.split_whitespace().next().context("the schedstat file is empty")?;
        nanos += ran.parse::<u64>()?;
    }
    Ok(Duration::from_nanos(nanos))
}
