//! Logs calls and casts, and checks that each is handled at most once. Every call must also
//! complete exactly once, on time, and with the right result.

use flock_actix::calls::CallError;

use super::{Ledger, with};
use crate::birds::Noted;

/// How far a call may overrun its deadline, in milliseconds. Some slack is needed because Flock
/// checks deadlines only every 20 ms, and the simulated time advances in discrete steps.
const SLACK: u64 = 25;

/// A call or cast.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    /// The host of the caller.
    by: String,
    bird: String,
    is_call: bool,
    made: u64,
    deadline: u64,
    pub(crate) handled: Vec<Noted>,
    pub(crate) outcome: Option<Result<Noted, CallError>>,
    /// Whether the caller has crashed or stopped waiting. If so, the call doesn't need a result.
    orphan: bool,
}

impl Ledger {
    pub(super) fn callers_gone(&mut self, host: &str) {
        for call in self.calls.values_mut().filter(|c| c.by == host && c.outcome.is_none()) {
            call.orphan = true;
        }
    }

    fn check_deadline(&mut self, number: u64, deadline: u64, said: &str) {
        if self.now > deadline + SLACK {
            let late = self.now - deadline;
            self.fail("I7", format!("#{number} ended {late} ms after its deadline: {said}"));
        }
    }
}

/// Records that the calls which this host makes from now on can't end for this many milliseconds.
pub(crate) fn host_freezes(host: &str, millis: u64) {
    with(|ledger| {
        ledger.note(host, format_args!("is frozen for {millis} ms"));
        ledger.did.freezes += 1;
        ledger.thaws.insert(host.into(), ledger.now + millis);
    });
}

pub(crate) fn next_call() -> u64 {
    with(|ledger| ledger.last_call + 1)
}

pub(crate) fn called(host: &str, bird: &str, is_call: bool, within: u64) -> u64 {
    with(|ledger| {
        ledger.last_call += 1;
        let (made, number) = (ledger.now, ledger.last_call);
        ledger
            .note(host, format_args!("#{number} to {bird}{}", if is_call { "" } else { ", cast" }));
        let call = Call {
            by: host.into(),
            bird: bird.into(),
            is_call,
            made,
            deadline: (made + within).max(ledger.thaws.get(host).copied().unwrap_or(0)),
            handled: Vec::new(),
            outcome: None,
            orphan: false,
        };
        ledger.calls.insert(number, call);
        number
    })
}

/// Records that a bird has handled a call or cast. It is a violation if the message was handled
/// before, or if the caller already got an error that means "not handled".
pub(crate) fn call_handled(noted: Noted) {
    with(|ledger| {
        let number = noted.call;
        let nest = ledger.lives.get(&noted.life).map(|life| life.nest.clone()).unwrap_or_default();
        ledger.note(&nest, format_args!("#{number} handled"));
        let Some(call) = ledger.calls.get_mut(&number) else {
            return ledger.fail("I10", format!("#{number} was handled, but nobody made this call"));
        };
        call.handled.push(noted);
        let call = call.clone();
        if !call.is_call {
            ledger.did.casts += 1;
        }
        if call.handled.len() > 1 {
            ledger.fail("I10", format!("#{number} was handled {} times", call.handled.len()));
        }
        if let Some(Err(error)) = &call.outcome
            && was_not_handled(error)
        {
            ledger.fail("I7", format!("#{number} was handled after it had ended with {error:?}"));
        }
    });
}

/// Records the result of a call, and checks it. Each call must end only once and in time, and the
/// result must agree with what the bird did.
pub(crate) fn call_ended(number: u64, outcome: Result<Noted, CallError>) {
    with(|ledger| {
        let Some(call) = ledger.calls.get_mut(&number) else { return };
        if call.outcome.is_some() {
            return ledger.fail("I7", format!("#{number} ended twice"));
        }
        call.outcome = Some(outcome.clone());
        let call = call.clone();
        let said = match &outcome {
            Ok(noted) => format!("answered by instance {}", noted.life),
            Err(error) => format!("{error:?}"),
        };
        ledger.note(&call.by, format_args!("#{number} {said}"));
        ledger.check_deadline(number, call.deadline, &said);
        match &outcome {
            Ok(noted) if call.handled != [*noted] => {
                let handled = &call.handled;
                let what =
                    format!("#{number} was answered with {noted:?}, but handled as {handled:?}");
                ledger.fail("I8", what);
            }
            Ok(_) => ledger.did.calls += 1,
            Err(error) if was_not_handled(error) && !call.handled.is_empty() => {
                ledger.fail("I7", format!("#{number} was handled, but ended with {error:?}"));
            }
            Err(error) if was_handled(error) && call.handled.is_empty() => {
                ledger.fail("I7", format!("#{number} was not handled, but ended with {error:?}"));
            }
            Err(CallError::NoSuchBird)
                if ledger.requests.surely_lived(&call.bird, call.made, ledger.calm_since) =>
            {
                let what = format!(
                    "#{number} found no bird, but the start of {} was acknowledged",
                    call.bird
                );
                ledger.fail("I5", what);
            }
            Err(_) => {}
        }
    });
}

/// Records the end of a call whose handler doesn't report to the log, and checks that it is in time.
/// The handler of a keyed call may run any number of times.
pub(crate) fn unnoted_call_ended(number: u64, error: Option<&CallError>) {
    with(|ledger| {
        let Some(call) = ledger.calls.remove(&number) else { return };
        let said = error.map_or("answered".into(), |error| format!("{error:?}"));
        ledger.note(&call.by, format_args!("#{number} {said}"));
        ledger.check_deadline(number, call.deadline, &said);
    });
}

/// Records that the caller has stopped waiting for the answer to this call.
pub(crate) fn call_given_up(number: u64) {
    with(|ledger| {
        if let Some(call) = ledger.calls.get_mut(&number) {
            call.orphan = true;
            let by = call.by.clone();
            ledger.note(&by, format_args!("#{number} given up"));
        }
    });
}

/// Describes each pending call, along with its caller's host.
pub(crate) fn open_calls() -> Vec<(String, String)> {
    with(|ledger| {
        let open = |(number, call): (&u64, &Call)| {
            let waits = call.is_call && call.outcome.is_none() && !call.orphan;
            waits.then(|| (call.by.clone(), format!("#{number} to {} by {}", call.bird, call.by)))
        };
        ledger.calls.iter().filter_map(open).collect()
    })
}

pub(crate) fn call(number: u64) -> Option<Call> {
    with(|ledger| ledger.calls.get(&number).cloned())
}

/// Whether this error guarantees that the bird didn't handle the call. `Overloaded` isn't listed,
/// because it can also mean that the bird handled the call and the reply was dropped.
const fn was_not_handled(error: &CallError) -> bool {
    matches!(
        error,
        CallError::NoSuchBird
            | CallError::WrongSpecies { .. }
            | CallError::NotHeard
            | CallError::Grounded { .. }
            | CallError::Unbound
    )
}

/// Whether this error guarantees that the bird started handling the call.
const fn was_handled(error: &CallError) -> bool {
    matches!(error, CallError::Crashed | CallError::Interrupted)
}
