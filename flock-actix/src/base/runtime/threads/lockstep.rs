//! Blocking work of a simulated nest. It gets a thread, which takes turns with that of the simulation. The two
//! never run at the same time, so the speed of the machine has no effect on a run.

use std::cell::RefCell;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

/// How long the simulation runs before the work looks again for what it waits for.
const TURN: Duration = Duration::from_millis(1);

thread_local! {
    /// Set on a thread that does such work.
    static SIMULATION: RefCell<Option<OtherThread>> = const { RefCell::new(None) };
}

struct OtherThread {
    its_turn: Sender<()>,
    my_turn: Receiver<()>,
}

/// Dropping this waits for the thread to end. The thread gets no further answers then.
struct Work<T> {
    turns: Option<OtherThread>,
    thread: Option<JoinHandle<T>>,
}

/// Returns `None` if the work panics, or no thread starts.
pub(super) async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (resume, resumed) = channel();
    let (pause, paused) = channel();
    let runtime = Handle::current();
    let thread = std::thread::Builder::new().spawn(move || {
        // For its clock.
        let _runtime = runtime.enter();
        SIMULATION.set(Some(OtherThread { its_turn: pause, my_turn: resumed }));
        work()
    });
    let turns = OtherThread { its_turn: resume, my_turn: paused };
    let mut work = Work { turns: Some(turns), thread: Some(thread.ok()?) };
    // The channel closes when the thread ends.
    while work.turns.as_ref()?.my_turn.recv().is_ok() {
        tokio::time::sleep(TURN).await;
        work.turns.as_ref()?.its_turn.send(()).ok()?;
    }
    work.thread.take()?.join().ok()
}

/// Whether the current thread does work for [`run`].
pub(super) fn is_here() -> bool {
    SIMULATION.with_borrow(Option::is_some)
}

/// Lets the simulation run until it has sent an answer, for at most `time_limit` of its time.
pub(super) fn receive<T>(answers: &Receiver<T>, time_limit: Duration) -> Option<T> {
    let deadline = Instant::now() + time_limit;
    loop {
        match answers.try_recv() {
            Err(TryRecvError::Empty) if Instant::now() < deadline => {}
            answer => return answer.ok(),
        }
        SIMULATION.with_borrow(|simulation| {
            let OtherThread { its_turn, my_turn } = simulation.as_ref()?;
            its_turn.send(()).ok()?;
            my_turn.recv().ok()
        })?;
    }
}

impl<T> Drop for Work<T> {
    fn drop(&mut self) {
        self.turns = None;
        if let Some(thread) = self.thread.take() {
            drop(thread.join());
        }
    }
}
