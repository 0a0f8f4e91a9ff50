//! Shortens a script as far as possible while it still breaks the same invariant.
//!
//! Source: Zeller, Hildebrandt, "Simplifying and Isolating Failure-Inducing Input", 2002.

use std::time::Duration;

use crate::sim::perform::perform;
use crate::sim::script::{Line, Script};

/// Removes every line and pause that the script doesn't need in order to break the same invariant.
/// `look` is called after each attempt with the number of remaining lines, and ends the search by
/// returning `false`.
///
/// Returns the script unchanged if it doesn't break an invariant.
pub fn shrink(script: &Script, mut look: impl FnMut(usize) -> bool) -> Script {
    let Some(broken) = perform(script, None).broken else { return script.clone() };
    let breaks = |lines: &[Line]| {
        let tried = Script { lines: lines.to_vec(), ..script.clone() };
        perform(&tried, None).broken.is_some_and(|other| other.invariant == broken.invariant)
    };
    let executed = perform(script, None).lines;
    let mut lines: Vec<Line> = script.lines.iter().take(executed).copied().collect();
    let mut part = lines.len().div_ceil(2);
    while part > 0 {
        let mut at = 0;
        let before = lines.len();
        while at < lines.len() {
            let end = (at + part).min(lines.len());
            let without = [lines.get(..at), lines.get(end..)].into_iter().flatten();
            let without: Vec<Line> = without.flatten().copied().collect();
            if breaks(&without) {
                lines = without;
            } else {
                at = end;
            }
            if !look(lines.len()) {
                return Script { lines, ..script.clone() };
            }
        }
        // Halve the number of lines to remove at once. At one line, repeat until a pass removes
        // nothing.
        if part > 1 {
            part = part.div_ceil(2);
        } else if lines.len() == before {
            part = 0;
        }
    }
    for at in 0..lines.len() {
        let mut shorter = lines.clone();
        if let Some(line) = shorter.get_mut(at) {
            line.then = Duration::ZERO;
        }
        if breaks(&shorter) {
            lines = shorter;
        }
    }
    Script { lines, ..script.clone() }
}
