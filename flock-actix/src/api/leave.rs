//! Leaving the flock, at the program's request or after a signal.

use crate::base::error::RequestError;
use crate::base::runtime::signals::Signals;
use crate::engine::flock::Flock;
use crate::engine::flock::leave::Departure;

/// The reason why [`Flock::run_until_signal`] returned.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ended {
    /// A signal came, and the nest has left the flock.
    Left(Departure),
    /// A second signal arrived while the nest was leaving, so the nest shut down immediately. Its
    /// remaining birds hatch on other nests, as if it had died.
    CutShort,
}

/// # Shutting down
impl Flock {
    /// Leaves the flock: hands all birds over to other nests, then shuts this nest down. Birds that
    /// implement [`Migrate`](crate::in_memory::Migrate) keep their state. Other handles to this nest stop
    /// working afterwards.
    ///
    /// Birds can be called while the nest is leaving. A bird finishes the calls that it has begun,
    /// and the waiting calls follow it to its new nest. Each bird moves as soon as it can, so a
    /// slow bird doesn't delay the others.
    ///
    /// The last nest of a flock has nowhere to send its birds, and neither does a [local](crate::Builder::local) nest.
    /// Their birds get the [drain timeout](crate::Builder::drain_timeout) to handle their waiting casts, and then to
    /// finish the calls in progress. They then [save their state](crate::Bird::before_end) and end. If another bird
    /// sends one of them a message after that, it hatches once more, as after a move. Other calls fail with
    /// [`Leaving`](crate::calls::CallError::Leaving).
    ///
    /// A bird that can't be handed over within [30 s](crate::Builder::leave_timeout) ends here, and
    /// hatches on another nest as if this nest had died. [`Departure::left_behind`] lists these
    /// birds. The calls that they were handling fail with
    /// [`Interrupted`](crate::calls::CallError::Interrupted).
    ///
    /// A bird that blocks its thread can't be ended. Calls to any bird on that thread fail with
    /// [`OutcomeUnknown`](crate::calls::CallError::OutcomeUnknown), and the thread runs until the process
    /// ends. You should therefore exit the process after this call.
    ///
    /// Dropping this future doesn't stop the nest from leaving.
    /// Calling `leave` again returns the same outcome, even after the nest has left. If you
    /// await the future on one of the nest's [own threads](Self::arbiters), it resolves just before
    /// that thread ends.
    ///
    /// # Errors
    /// [`RequestError::Closed`] if the nest was shut down before it had left.
    pub async fn leave(&self) -> Result<Departure, RequestError> {
        let mut outcome = self.parts().leave.outcome(self.parts());
        let left = match outcome.wait_for(Option::is_some).await {
            Ok(left) => left.clone().unwrap_or(Err(RequestError::Closed)),
            // The nest was shut down before it had left.
            Err(_) => Err(RequestError::Closed),
        };
        drop(outcome);
        if left.is_ok() {
            self.ended().await;
        }
        left
    }

    /// Waits for SIGTERM or SIGINT (on Windows: Ctrl-C), then [leaves](Self::leave) the flock. A
    /// second signal shuts the nest down immediately.
    ///
    /// On Unix, once this function has returned or its future was dropped, the next SIGTERM or
    /// SIGINT ends the process, as in a program that handles no signals.
    ///
    /// ```no_run
    /// # use flock_actix::Flock;
    /// # #[actix::main]
    /// # async fn main() -> anyhow::Result<()> {
    /// let flock = Flock::builder("canaries").bind("127.0.0.1:7101").join().await?;
    /// flock.run_until_signal().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// An actix-web server in the same program handles the signals itself. Wait for the server to
    /// end, then leave:
    ///
    /// ```ignore
    /// server.shutdown_timeout(5).run().await?; // returns after SIGTERM
    /// flock.leave().await?;
    /// ```
    ///
    /// On SIGTERM the server accepts no more connections, and finishes the requests in progress,
    /// which may call birds. If connections stay open, it waits until its shutdown timeout has
    /// passed. Keep that timeout short.
    ///
    /// # Errors
    /// - [`RequestError::NoSignals`]: the operating system doesn't let the process listen for
    ///   signals.
    /// - [`RequestError::Closed`]: the nest shut down by itself, for example because a bird stopped
    ///   its actix `System`.
    ///
    /// After a signal, the errors of [`leave`](Self::leave) are possible, too.
    pub async fn run_until_signal(&self) -> Result<Ended, RequestError> {
        let mut signals = Signals::listen().map_err(|e| RequestError::NoSignals(e.to_string()))?;
        let signal = tokio::select! {
            signal = signals.next() => signal,
            () = self.parts().failed() => return Err(RequestError::Closed),
        };
        tracing::info!(nest = self.name(), "{signal}: leaving the flock");
        tokio::select! {
            biased;
            left = self.leave() => left.map(Ended::Left),
            signal = signals.next() => {
                tracing::warn!(nest = self.name(), "{signal} again: shutting down immediately");
                self.shut_down().await;
                Ok(Ended::CutShort)
            }
        }
    }
}
