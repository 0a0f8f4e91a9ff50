//! What the whole process uses of the machine.

/// The CPU time of all threads since the process began. `None` except on Linux and macOS.
#[cfg(feature = "metrics")]
pub(crate) fn cpu_time() -> Option<std::time::Duration> {
    #[cfg(any(target_os = "linux", target_os = "macos"))]
    return rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime).try_into().ok();
    #[cfg(not(any(target_os = "linux", target_os = "macos")))]
    None
}

/// The resident memory in bytes. `None` except on Linux.
#[cfg(feature = "metrics")]
pub(crate) fn memory() -> Option<usize> {
    sum_in_status(&["VmRSS:"])
}

/// The resident memory without the pages of files, which the kernel can drop.
pub(crate) fn unreclaimable_memory() -> Option<usize> {
    sum_in_status(&["RssAnon:", "RssShmem:"])
}

fn sum_in_status(labels: &[&str]) -> Option<usize> {
    // The file also has the program's name, which needn't be UTF-8.
    let status = std::fs::read("/proc/self/status").ok()?;
    let status = String::from_utf8_lossy(&status);
    let bytes = |label: &&str| {
        let size = status.lines().find_map(|line| line.strip_prefix(label))?;
        size.trim().strip_suffix(" kB")?.parse::<usize>().ok()?.checked_mul(1024)
    };
    labels.iter().map(bytes).sum()
}
