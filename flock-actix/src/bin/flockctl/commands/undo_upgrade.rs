//! `undo-upgrade`: puts back the states and entries that a release has upgraded.

use std::collections::BTreeMap;

use flock_actix::__private::documents::repairs::Page;
use serde_json::json;

use crate::arguments::UndoUpgrade;
use crate::client::Client;
use crate::commands::{AFTER_A_LOSS, BEFORE_A_LOSS, no_bird_of};
use crate::failure::{Code, Result};
use crate::output::option;
use crate::output::{Field, Output, count};

/// What can be done for the birds that are left, by their cause.
const HINTS: [(&str, &str); 6] = [
    (
        "changed",
        "`flockctl restore` shows what one bird would lose; --changed includes all that have changed",
    ),
    (
        "effects",
        "--force includes the birds whose effects may then repeat, or that lose their part of a transaction",
    ),
    ("new_entries", "--force removes the entries without a copy, and keeps them in a new one"),
    ("no_copy", "a bird without a copy needs a build that knows its version, or an export"),
    ("stranded", "--stranded includes the birds that the old build may still be unable to hatch"),
    ("failed", "run the command again for those that have failed"),
];

pub(super) fn run(client: &Client, output: &Output, wanted: &UndoUpgrade) -> Result {
    let UndoUpgrade { species, yes, .. } = wanted;
    let mut all = pass(client, output, wanted, *yes, 0)?;
    if all.read == 0 {
        return Err(no_bird_of(species));
    }
    if !yes && all.undone > 0 {
        let losing = match all.losing.len() {
            0 => String::new(),
            losing => format!(" Answered changes are lost in {losing} of them."),
        };
        let birds = count(all.undone, "bird");
        let question = format!("Put {birds} back to before the upgrade?{losing}");
        report(output, wanted, &all, false)?;
        output.confirm(*yes, question)?;
        all = pass(client, output, wanted, true, all.read)?;
    }
    report(output, wanted, &all, true)?;
    let hints = HINTS.iter().filter(|(cause, _)| all.left.iter().any(|bird| bird.cause == *cause));
    match hints.map(|(_, hint)| *hint).collect::<Vec<_>>().join(". ") {
        hint if hint.is_empty() => Ok(()),
        hint => {
            let left = format!("still upgraded: {}", count(all.left.len() as u64, "bird"));
            Err(Code::Problems.because(left).hint(hint))
        }
    }
}

/// Goes through all birds of the species, of which there are about `birds`, if that isn't 0.
fn pass(
    client: &Client,
    output: &Output,
    wanted: &UndoUpgrade,
    apply: bool,
    birds: u64,
) -> Result<Page> {
    let UndoUpgrade { species, version, changed, force, stranded, .. } = wanted;
    let maps: BTreeMap<_, _> = wanted.maps.iter().cloned().collect();
    let (bar, mut all) =
        (output.progress(if apply { "undoing" } else { "reading" }, birds), Page::default());
    loop {
        let body = json!({
            "species": species, "version": version, "after": all.next,
            "apply": apply, "changed": changed, "force": force, "maps": maps, "stranded": stranded,
        });
        let hint = "run the command again: it skips the birds that are undone";
        let answer = client
            .post_json("undo-upgrade", &body)
            .map_err(|failure| failure.hint_for(Code::Unknown, hint))?;
        let page: Page = client.read(&answer)?;
        (all.read, all.undone, all.next) =
            (all.read + page.read, all.undone + page.undone, page.next);
        all.left.extend(page.left);
        all.losing.extend(page.losing);
        all.splitting.extend(page.splitting);
        for (map, version) in page.other_maps {
            let highest = all.other_maps.entry(map).or_default();
            *highest = version.max(*highest);
        }
        bar.set_length(birds.max(all.read));
        bar.set_position(all.read);
        if all.next.is_none() {
            return Ok(all);
        }
    }
}

fn report(output: &Output, wanted: &UndoUpgrade, all: &Page, done: bool) -> Result {
    let Page { read, undone, losing, splitting, left, other_maps, .. } = all;
    if output.is_json {
        return output.json(&json!({
            "done": done, "read": read, "undone": undone, "losing": losing, "splitting": splitting,
            "left": left, "other_maps": other_maps,
        }));
    }
    if !losing.is_empty() {
        let head = if done { "HAS LOST ANSWERED CHANGES" } else { "LOSES ANSWERED CHANGES" };
        output
            .table(&[head], losing.iter().map(|name| vec![Field::text(name.as_str())]).collect())?;
        output.note(if done { AFTER_A_LOSS } else { BEFORE_A_LOSS });
    }
    if !splitting.is_empty() {
        let head = if done {
            "HAS LOST ITS PART OF A TRANSACTION"
        } else {
            "LOSES ITS PART OF A TRANSACTION"
        };
        output.table(
            &[head],
            splitting.iter().map(|name| vec![Field::text(name.as_str())]).collect(),
        )?;
    }
    if !left.is_empty() {
        let rows = left.iter().map(|bird| [bird.name.as_str(), &bird.why].map(Field::text).into());
        output.table(&["LEFT ALONE", "WHY"], rows.collect())?;
    }
    for (map, version) in other_maps {
        output.note(format!(
            "warning: entries of version {version} stay. If this release has upgraded them, add `{}={version}`",
            option("map", map)
        ));
    }
    let verb = if done { "undone" } else { "to undo" };
    let sentence =
        format!("{verb}: {undone} of {} of the species {}", count(*read, "bird"), wanted.species);
    output.line(sentence)
}
