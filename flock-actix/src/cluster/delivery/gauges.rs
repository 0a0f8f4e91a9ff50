//! Measures how long work waits on this nest. The nests that call it use these figures to shed load.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::cluster::delivery::DataPlane;
use crate::cluster::overload::load::{Load, Wait};
use crate::cluster::overload::threads::ThreadGauge;

/// Waiting for placement counts as load only if at least this many birds wait. A few birds can wait on an
/// idle nest, because a running job delays their move.
const MANY_BIRDS: usize = 64;

#[derive(Default)]
pub(crate) struct Gauges {
    pub(crate) threads: OnceLock<Vec<ThreadGauge>>,
    /// In microseconds.
    placement: AtomicU64,
}

impl Gauges {
    /// Takes the time for which each bird has waited for the core to say where it runs.
    pub(super) fn note_look_ups(&self, waits: &mut [Duration]) {
        let of_many =
            waits.len().checked_sub(MANY_BIRDS).map(|at| *waits.select_nth_unstable(at).1);
        self.placement.store(of_many.unwrap_or_default().as_micros() as u64, Ordering::Relaxed);
    }
}

impl DataPlane {
    pub(crate) fn load(&self) -> Load {
        let Gauges { threads, placement } = &self.gauges;
        let threads = threads.get().into_iter().flatten().map(|gauge| gauge.read(self.wall));
        let time = Duration::from_micros(placement.load(Ordering::Relaxed));
        Load {
            threads: threads.max().unwrap_or_default(),
            placement: Wait { time, advances: false },
            ..self.store.get().map(|store| store.load()).unwrap_or_default()
        }
    }
}
