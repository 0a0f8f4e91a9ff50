//! A unit of time that grows and shrinks with the speed of the host, for targets that have no baseline
//! of their own.

use std::collections::HashMap;
use std::time::{Duration, Instant};

const NAMES: u32 = 1_000_000;

/// Shows a time with its length in yardsticks, which may be at most `most`. Returns the figure, the
/// target, and whether it is met.
pub(crate) fn judge(time: Duration, yardstick: Duration, most: f64) -> (String, String, bool) {
    let (ratio, digits) = (time.div_duration_f64(yardstick), if most < 0.1 { 4 } else { 2 });
    (format!("{ratio:.digits$} yardsticks ({time:.2?})"), format!("≤ {most}"), ratio <= most)
}

/// The time to put a million names of 24 bytes, each with 32 bytes, into a `HashMap`: the median of
/// three runs. Call this after any measurement of the process's memory.
pub(crate) fn measure() -> Duration {
    // All maps stay until the end, so that each takes new memory, as a nest does.
    let mut maps = [(); 3].map(|()| {
        let (mut map, begun) = (HashMap::new(), Instant::now());
        for n in 0..NAMES {
            map.insert(format!("bird-{n:019}"), vec![7_u8; 32]);
        }
        (begun.elapsed(), std::hint::black_box(map))
    });
    maps.sort_unstable_by_key(|(took, _)| *took);
    maps[1].0
}
