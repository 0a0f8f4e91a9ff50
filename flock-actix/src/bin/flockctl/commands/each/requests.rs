//! The requests that a run makes for one bird.
//!
//! Each has the run's idempotency key, so a request whose outcome is unknown can be repeated, but only until the flock
//! forgets that key.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use flock_actix::__private::documents::patches::Report;
use serde_json::{Value, json};

use crate::arguments::repairs::Action;
use crate::client::Client;
use crate::commands::each::progress::{Bird, State};
use crate::commands::{actions, birds, inbox, patch};
use crate::failure::{Code, Failure, Result};
use crate::output::json_line;

/// How long the request for one bird is retried. That is longer than the other nests need to take over from a dead
/// one.
const RETRY_FOR: Duration = Duration::from_secs(45);

/// Once a request has failed for this long, the run checks whether its nest answers at all, and ends if it doesn't.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(5);

const PAUSE: Duration = Duration::from_millis(250);

/// How long the store keeps the key of a deletion.
const DELETION_KEY_LIFE: Duration = Duration::from_secs(86_400);

const KEY_EXPIRED: &str = "it may have been done when the run was interrupted, and its key may have expired \
                           since. Check this bird yourself";

pub(super) struct Requests<'a> {
    client: &'a Client,
    action: &'a Action,
    key: &'a str,
    key_life: Duration,
    pub(super) is_dry_run: bool,
}

/// What a patch would change, or an erasure has left: as JSON, and as a text.
type Remark = (Value, String);

/// What has become of a bird.
pub(super) struct Outcome {
    pub(super) bird: Bird,
    pub(super) remarks: Vec<Remark>,
    /// Set if the other birds would fail, too.
    pub(super) ends_run: Option<Failure>,
}

impl<'a> Requests<'a> {
    pub(super) fn new(
        client: &'a Client,
        config: &Value,
        action: &'a Action,
        key: &'a str,
        is_dry_run: bool,
    ) -> Result<Self> {
        let key_life = if action.json().is_some() {
            let time: String = client.read(&config["settings"]["keep_keys_for"])?;
            humantime::parse_duration(&time).map_err(|why| client.not_a_nest(why))?
        } else {
            DELETION_KEY_LIFE
        };
        Ok(Self { client, action, key, key_life, is_dry_run })
    }

    /// Until when a request that is first sent now can be repeated. The margin is for requests that are slow to
    /// arrive, and for clocks that differ.
    pub(super) fn key_expires_at(&self) -> i64 {
        seconds_since_1970() + (self.key_life.as_secs() * 9 / 10).cast_signed()
    }

    /// Repeats the request until its outcome is known. `is_in_doubt` says whether an earlier one may have taken effect.
    pub(super) fn send_until_known(
        &self,
        mut bird: Bird,
        mut is_in_doubt: bool,
        is_ending: &AtomicBool,
    ) -> Outcome {
        let begun = Instant::now();
        let mut remarks = Vec::new();
        let mut ends_run = None;
        (bird.state, bird.error) = loop {
            if is_in_doubt && bird.key_expires_at.is_some_and(|time| time <= seconds_since_1970()) {
                break (State::Unknown, Some(KEY_EXPIRED.into()));
            }
            let failure = match self.send(&bird, &mut remarks) {
                Ok(None) => break (State::Done, None),
                Ok(refusal) => break (State::Refused, refusal),
                Err(failure) => failure,
            };
            // The request may have succeeded despite an error from a proxy. The same holds for a deletion that a
            // nest refuses while it shuts down.
            let is_transient = matches!(failure.code, Code::Unknown | Code::Unreachable);
            let is_deletion = self.action.json().is_none();
            is_in_doubt |= !self.is_dry_run
                && (is_transient || (is_deletion && failure.code == Code::Refused));
            if is_transient && begun.elapsed() >= UNREACHABLE_AFTER {
                ends_run = self.client.get("config", &[]).err();
            }
            if is_transient
                && ends_run.is_none()
                && begun.elapsed() < RETRY_FOR
                && !is_ending.load(Ordering::Relaxed)
            {
                std::thread::sleep(PAUSE);
                continue;
            }
            let doubt = if is_in_doubt { "; it may have taken effect" } else { "" };
            let error = Some(format!("{}{doubt}", failure.text));
            let state = if failure.code == Code::NotFound { State::Refused } else { State::Failed };
            ends_run = ends_run.or((failure.code == Code::NoAccess).then_some(failure));
            break (state, error);
        };
        bird.key_expires_at.take_if(|_| !is_in_doubt || bird.state == State::Done);
        Outcome { bird, remarks, ends_run }
    }

    /// Returns why the bird has refused, if that is final.
    fn send(&self, bird: &Bird, remarks: &mut Vec<Remark>) -> Result<Option<String>> {
        let Self { client, key, is_dry_run, .. } = *self;
        let name = &bird.name;
        let json = bird.json.as_deref().or(self.action.json());
        match self.action {
            Action::Call { method, .. } => {
                let body = json!({
                    "bird": name, "method": method, "args": json, "key": key,
                    "if_exists": true, "dry_run": is_dry_run,
                });
                let answer = client.post_json("call", &body)?["answer"].take();
                let refusal = || format!("the method has returned {}", json_line(&answer));
                return Ok(inbox::is_error(&answer).then(refusal));
            }
            Action::Patch(change) => {
                let mut body = patch::preview_request(name, change);
                body["changes"] = json.into();
                if let Some(values) = &bird.expected {
                    body["expect_values"] = values.as_str().into();
                }
                body["key"] = key.into();
                body["apply"] = (!is_dry_run).into();
                let report: Report = client.read(&client.post_json("patch", &body)?)?;
                for difference in report.differences.iter().filter(|_| is_dry_run) {
                    let mut document = json!(difference);
                    document["bird"] = name.as_str().into();
                    let [now, patched] = patch::values_of(difference);
                    remarks.push((document, format!("{}: {now} -> {patched}", difference.place)));
                }
                return Ok(patch::unexpected(&report));
            }
            Action::Delete | Action::Erase if is_dry_run => {
                if !birds::exists(client, name)? {
                    return Err(Code::NotFound.because("no bird of this name exists"));
                }
            }
            Action::Delete => {
                _ = client.post_json("delete", &json!({ "name": name, "key": key }))?
            }
            Action::Erase => {
                let mut done = client.post_json("erase", &json!({ "name": name, "key": key }))?;
                done["bird"] = name.as_str().into();
                let text = actions::claims_left(client, &done)?;
                remarks.extend(text.map(|text| (done, text)));
            }
        }
        Ok(None)
    }
}

impl Action {
    /// The arguments or the changes. `None` for a deletion or an erasure.
    pub(super) fn json(&self) -> Option<&str> {
        match self {
            Self::Call { args, .. } => Some(args),
            Self::Patch(change) => Some(&change.changes),
            Self::Delete | Self::Erase => None,
        }
    }

    /// The values that a bird must have.
    pub(super) fn expected(&self) -> Option<&str> {
        if let Self::Patch(change) = self { change.expect.as_deref() } else { None }
    }

    /// The columns of the list that have these two for each bird.
    pub(super) fn json_columns(&self) -> [Option<&str>; 2] {
        [self.json(), self.expected()].map(|json| json?.strip_prefix('@'))
    }
}

fn seconds_since_1970() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().cast_signed()
}
