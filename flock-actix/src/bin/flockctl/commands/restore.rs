//! `restore`: puts a bird back, from a kept copy or an export.

use flock_actix::__private::ShellWord;
use flock_actix::__private::documents::repairs::{Differences, Report, Since};
use serde_json::{Value, json};

use crate::arguments::Restore;
use crate::client::Client;
use crate::commands::{AFTER_A_LOSS, BEFORE_A_LOSS, NO_SUCH_COPY, store};
use crate::failure::{Code, Result};
use crate::output::{Field, Output, count, json_line};

const IF_FORCED: &str = "a restore undoes no effect, so the restored state may cause one \
                                    again, or wait for one that is over. Check the bird, and add --force";

const SPLITS: &str =
    "a transaction has changed the bird since, and only this bird's part of it goes back";
const IF_SPLIT: &str = "the other birds keep their parts, and jobs or messages may have begun or ended, \
                        too. Correct the bird with a new transaction, or check them all and add --force";

pub(super) fn run(client: &Client, output: &Output, wanted: &Restore) -> Result {
    let Restore { name, copy, export, force, yes } = wanted;
    let mut body = json!({ "name": name, "copy": copy, "force": force });
    let mut receipts = None;
    if let Some(file) = export {
        let flock: String = client.read(&client.get("config", &[])?["flock"])?;
        let (bird, keys) = store::bird_in_export(output, file, &flock, name)?;
        body["export"] = bird;
        receipts = Some(keys);
    }
    let post = |body: &Value| {
        let answer = client.post_json("restore", body);
        answer.map_err(|failure| failure.hint_for(Code::NotFound, NO_SUCH_COPY))
    };
    let plan = post(&body)?;
    let report: Report = client.read(&plan)?;
    if !report.changes {
        return output.result(&plan, format!("{name} has these values already"));
    }
    if let Err(refusal) = show_and_confirm(output, wanted, &report) {
        return if output.is_json { output.json(&plan).and(Err(refusal)) } else { Err(refusal) };
    }
    body["apply"] = true.into();
    if let Some(receipts) = receipts {
        body["export"]["receipts"] = receipts.into();
    }
    if !yes {
        body["expect"] = report.digest.into();
    }
    let hint = "run the command again to see the bird as it is now; --yes also restores one that keeps changing";
    let done = post(&body).map_err(|failure| failure.hint_for(Code::Refused, hint))?;
    let Report { undo, loses_changes, .. } = client.read(&done)?;
    if loses_changes && !output.is_json {
        output.note(AFTER_A_LOSS);
    }
    let undo = undo.map(|copy| how_to_undo(name, &copy));
    output.result(&done, format!("restored {name}{}", undo.unwrap_or_default()))
}

/// The end of a sentence, with a command that is safe to paste into a shell.
pub(super) fn how_to_undo(name: &str, copy: &str) -> String {
    let (word, copy) = (ShellWord(name), ShellWord(copy));
    if name.starts_with('-') {
        return format!("; to undo that: flockctl restore --copy {copy} -- {word}");
    }
    format!("; to undo that: flockctl restore {word} --copy {copy}")
}

/// Shows what will change, and fails unless the restore may go on.
fn show_and_confirm(
    output: &Output,
    Restore { name, force, yes, .. }: &Restore,
    report: &Report,
) -> Result {
    if !output.is_json {
        show(output, report)?;
        if report.loses_changes {
            output.line(format!("{name} loses the answered changes since these values."))?;
            output.note(BEFORE_A_LOSS);
        }
    }
    let effects = match report.effects {
        Since::None => None,
        Since::Some => Some(("jobs or messages have begun or ended since", IF_FORCED)),
        Since::Transaction => Some((SPLITS, IF_SPLIT)),
        Since::Unknown => {
            Some(("it is unknown whether jobs or messages have begun or ended since", IF_FORCED))
        }
    };
    match effects {
        Some((why, hint)) if !force => return Err(Code::Refused.because(why).hint(hint)),
        Some((why, _)) => output.note(format!("warning: {why}")),
        None => {}
    }
    output.confirm(*yes, format!("Restore {name}?"))
}

fn show(output: &Output, report: &Report) -> Result {
    let Differences { differences, more_differences, withheld } = &report.differences;
    let rows = differences.iter().map(|difference| {
        let values =
            ["now", "restored"].map(|when| difference.get(when).map_or("-".into(), json_line));
        let place = difference["place"].as_str().unwrap_or_default().to_owned();
        [place].into_iter().chain(values).map(Field::text).collect()
    });
    if !differences.is_empty() {
        output.table(&["PLACE", "NOW", "RESTORED"], rows.collect())?;
    }
    if *more_differences > 0 {
        let why = withheld.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
        output.line(format!("not shown: {}{why}", count(*more_differences, "difference")))?;
    }
    report.notes.iter().try_for_each(|note| output.line(note))
}
