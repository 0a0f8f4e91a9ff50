//! Works through the birds of a run: several at a time, and at a rate.
//!
//! A bird is noted in the progress file before its request leaves. So after a kill, the file names the few birds whose
//! outcome is unknown, and all others are known to be done or untouched.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;

use crate::commands::each::progress::{Bird, Progress, State};
use crate::commands::each::requests::{Outcome, Requests};
use crate::failure::{Code, Failure, Result};
use crate::output::Output;

/// The most requests under way, and so the most birds that a kill leaves in doubt.
pub(super) const AT_ONCE: usize = 16;

/// A new run ends if this many birds fail before one succeeds, because its command or its list is probably wrong.
const FIRST_FAILURES: u64 = 20;

/// After a delay, the run makes up for at most this much lost time. It also checks for Ctrl-C this often.
const SLACK: Duration = Duration::from_millis(100);

pub(super) struct Runner<'a> {
    output: &'a Output,
    progress: &'a Progress,
    requests: &'a Requests<'a>,
    bar: ProgressBar,
    interval: Duration,
    next_at: Instant,
    /// The last bird that was begun. `None` after the last of all.
    last: Option<String>,
    under_way: usize,
    failures: u64,
    /// Set in a new run that isn't a dry run, until a bird succeeds: see [`FIRST_FAILURES`].
    awaits_first_success: bool,
    ended_by: Option<Failure>,
}

impl<'a> Runner<'a> {
    pub(super) fn new(
        output: &'a Output,
        progress: &'a Progress,
        requests: &'a Requests<'a>,
        rate: u32,
        is_new: bool,
    ) -> Result<Self> {
        Ok(Self {
            output,
            progress,
            requests,
            bar: output.progress(
                if requests.is_dry_run { "checking" } else { "running" },
                progress.left()?,
            ),
            interval: Duration::from_secs(1) / rate,
            next_at: Instant::now(),
            last: Some(String::new()),
            under_way: 0,
            failures: 0,
            awaits_first_success: is_new && !requests.is_dry_run,
            ended_by: None,
        })
    }

    /// Fails if the run ends before its last bird.
    pub(super) fn run(mut self) -> Result {
        let is_ending = &*flag_for_signals();
        let requests = self.requests;
        let (sender, outcomes) = mpsc::channel();
        std::thread::scope(|scope| -> Result {
            let mut finished = Vec::new();
            loop {
                let starting =
                    if is_ending.load(Ordering::Relaxed) { Vec::new() } else { self.take_due()? };
                let changed = finished.iter().chain(starting.iter().map(|(bird, _)| bird));
                self.progress
                    .save(changed)
                    .inspect_err(|_| is_ending.store(true, Ordering::Relaxed))?;
                for (bird, is_in_doubt) in starting {
                    let sender = sender.clone();
                    scope.spawn(move || {
                        sender.send(requests.send_until_known(bird, is_in_doubt, is_ending)).is_ok()
                    });
                }
                let may_start = self.last.is_some() && !is_ending.load(Ordering::Relaxed);
                if self.under_way == 0 && !may_start {
                    return Ok(());
                }
                let until_next = self.next_at.saturating_duration_since(Instant::now());
                let wait = if may_start && self.under_way < AT_ONCE {
                    until_next.min(SLACK)
                } else {
                    SLACK
                };
                let arrived = outcomes.recv_timeout(wait).into_iter().chain(outcomes.try_iter());
                finished = arrived.map(|outcome| self.on_outcome(outcome)).collect();
                is_ending.fetch_or(self.ended_by.is_some(), Ordering::Relaxed);
            }
        })?;
        let interrupted =
            || self.last.is_some().then(|| Code::Problems.because("the run was interrupted"));
        self.ended_by.or_else(interrupted).map_or(Ok(()), Err)
    }

    /// Returns the birds that the rate allows to begin now, and for each whether an earlier request may have taken
    /// effect.
    fn take_due(&mut self) -> Result<Vec<(Bird, bool)>> {
        let now = Instant::now();
        let mut due = Vec::new();
        while let Some(last) = &self.last
            && self.under_way < AT_ONCE
            && self.next_at <= now
        {
            let next = self.progress.next(last)?;
            self.last = next.as_ref().map(|bird| bird.name.clone());
            let Some(mut bird) = next else { break };
            let is_in_doubt = bird.key_expires_at.is_some();
            bird.key_expires_at.get_or_insert_with(|| self.requests.key_expires_at());
            due.push((bird, is_in_doubt));
            self.under_way += 1;
            self.next_at = self.next_at.max(now.checked_sub(SLACK).unwrap_or(now)) + self.interval;
        }
        Ok(due)
    }

    fn on_outcome(&mut self, Outcome { bird, remarks, ends_run }: Outcome) -> Bird {
        self.under_way -= 1;
        self.bar.inc(1);
        let shown = remarks.iter().try_for_each(|(document, text)| {
            self.bar.suspend(|| self.output.result(document, format!("{}: {text}", bird.name)))
        });
        if bird.state == State::Done {
            self.awaits_first_success = false;
        } else {
            self.failures += 1;
            self.bar.set_message(format!("{} failed", self.failures));
        }
        let all_have_failed =
            self.awaits_first_success && self.failures >= FIRST_FAILURES && self.last.is_some();
        let early_stop = all_have_failed.then(|| {
            let why = format!(
                "the run has stopped, because its first {FIRST_FAILURES} birds have failed"
            );
            Code::Problems.because(why).hint("check the command and the list")
        });
        // Only a dry run ends if its output can't be written. A closed pipe gives the exit code 0, which a real run
        // must not have before its last bird.
        let unshown = shown.err().filter(|_| self.requests.is_dry_run);
        self.ended_by = self.ended_by.take().or(ends_run).or(unshown).or(early_stop);
        bird
    }
}

/// Ctrl-C and SIGTERM set the flag, so that the requests under way can finish. A second signal ends the process.
fn flag_for_signals() -> Arc<AtomicBool> {
    let flag = Arc::<AtomicBool>::default();
    #[cfg(unix)]
    for signal in [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM] {
        // Errors are ignored. Without a handler the signal kills the process, and the run can still be resumed.
        let _ = signal_hook::flag::register_conditional_default(signal, flag.clone());
        let _ = signal_hook::flag::register(signal, flag.clone());
    }
    flag
}
