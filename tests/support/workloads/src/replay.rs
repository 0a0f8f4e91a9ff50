//! Checks that each turn of a clerk has taken effect whole and once, or not at all.
//!
//! A clerk's list names the turns that were kept. Replaying them gives all that an answer or a follower
//! may have seen, and the maps that the store must have.

use std::collections::BTreeMap;

use crate::filing::{
    CLERKS, Edit, Ending, Files, Filing, Glance, MAPS, Map, Reply, Step, edits, neighbour,
};
use crate::findings::{Findings, Rule};
use crate::list::{Sighting, View};

/// `filings` has the reply to each attempt. `all` has the files of each clerk, after the last message and reminder.
pub fn check(
    filings: &[(Filing, Vec<Reply>)],
    sightings: &[Sighting],
    all: &[Files],
    findings: &mut Findings,
) {
    for (clerk, Files { list, maps }) in CLERKS.zip(all) {
        let (glances, replayed) = replay(list);
        if replayed != *maps {
            let case = format_args!("clerk {clerk} has stored {maps:?} instead of {replayed:?}");
            findings.add(Rule::Unseen, case);
        }
        for seen in sightings.iter().filter(|sighting| sighting.bird == clerk) {
            if glances.get(seen.view.length).is_none_or(|glance| glance.list != seen.view) {
                findings.add(Rule::Followed, format_args!("{seen:?}"));
            }
        }
        let next = &all[neighbour(clerk) - CLERKS.start].list;
        if !Step::Called.filings(list).eq(Step::Delivered.filings(next)) {
            findings.add(Rule::Whole, format_args!("the order of clerk {clerk}'s deliveries"));
        }
        let steps = steps_by_filing(list, next);
        for (filing, replies) in filings.iter().filter(|entry| entry.0.clerk == clerk) {
            let steps = steps.get(&filing.id).map_or(&[][..], Vec::as_slice);
            let broken = judge_replies(filing, replies, list, &glances);
            for rule in broken.into_iter().chain(judge_steps(filing, replies, steps)) {
                findings.add(rule, format_args!("{filing:?} got {replies:?}, and left {steps:?}"));
            }
        }
    }
}

/// Returns the glance for each beginning of the list, and the maps at its end.
fn replay(list: &[u64]) -> (Vec<Glance>, [Map; MAPS]) {
    let (mut view, mut maps) = (View::default(), <[Map; MAPS]>::default());
    let mut glances = vec![Glance::new(view, maps.each_ref())];
    for &number in list {
        apply(number, &mut maps);
        view = view.then(number);
        glances.push(Glance::new(view, maps.each_ref()));
    }
    (glances, maps)
}

/// Does to the maps what the turn with this number does.
pub fn apply(number: u64, maps: &mut [Map; MAPS]) {
    for (edit, map, key) in edits(number) {
        match edit {
            Edit::Insert => _ = maps[map].insert(key, number),
            Edit::Add => _ = maps[map].entry(key).and_modify(|value| *value += number),
            Edit::Remove => _ = maps[map].remove(&key),
            Edit::Clear => maps[map].clear(),
        }
    }
}

fn steps_by_filing(own: &[u64], next: &[u64]) -> BTreeMap<u64, Vec<Step>> {
    let mut steps = BTreeMap::<_, Vec<_>>::new();
    for (step, list) in [
        (Step::Called, own),
        (Step::Reminded, own),
        (Step::Received, next),
        (Step::Returned, own),
        (Step::Delivered, next),
    ] {
        step.filings(list).for_each(|id| steps.entry(id).or_default().push(step));
    }
    steps
}

fn judge_replies(
    filing: &Filing,
    replies: &[Reply],
    list: &[u64],
    glances: &[Glance],
) -> Option<Rule> {
    if let [first @ (Reply::Ok(_) | Reply::Err(_)), repeat @ (Reply::Ok(_) | Reply::Err(_))] =
        replies
        && first != repeat
    {
        return Some(Rule::SameAnswer);
    }
    replies.iter().find_map(|reply| match reply {
        Reply::Ok(glance) | Reply::Err(glance)
            if glances.get(glance.list.length) != Some(glance) =>
        {
            Some(Rule::Unseen)
        }
        Reply::Ok(glance)
            if list.get(glance.list.length) != Some(&Step::Called.number(filing.id)) =>
        {
            Some(Rule::Whole)
        }
        Reply::OverLimit if !matches!(filing.ending, Ending::Ok | Ending::Err) => None,
        Reply::OverLimit | Reply::Wrong(_) => Some(Rule::Unseen),
        _ => None,
    })
}

fn judge_steps(filing: &Filing, replies: &[Reply], steps: &[Step]) -> Option<Rule> {
    let is_undone =
        filing.ending != Ending::Ok || replies.iter().any(|reply| matches!(reply, Reply::Err(_)));
    match steps {
        [] => None,
        _ if is_undone => Some(Rule::Unseen),
        _ if replies.iter().all(|reply| matches!(reply, Reply::Refused(_))) => Some(Rule::Refused),
        [Step::Called, Step::Reminded, Step::Received, Step::Delivered] => None,
        [Step::Called, Step::Reminded, Step::Returned, Step::Delivered]
            if filing.fails_at_first =>
        {
            None
        }
        _ => Some(Rule::Whole),
    }
}

#[cfg(test)]
mod tests {
    use crate::filing::Step::*;
    use crate::replay::*;

    /// The rules that are broken by one filing, and these steps of its clerk and of the neighbour.
    fn broken(reply: fn(Glance) -> Reply, steps: [&[Step]; 2], spoil: fn(&mut Files)) -> Vec<Rule> {
        let (clerk, ending) = (CLERKS.start, Ending::Ok);
        let filing = Filing {
            id: 7,
            clerk,
            is_keyed: false,
            ending,
            fails_at_first: true,
            made: std::time::UNIX_EPOCH,
        };
        let filings = [(filing, vec![reply(replay(&[]).0[0])])];
        let (mut all, mut findings) = (vec![Files::default(); CLERKS.len()], Findings::default());
        for (files, steps) in all.iter_mut().zip(steps) {
            files.list = steps.iter().map(|step| step.number(7)).collect();
            files.maps = replay(&files.list).1;
        }
        spoil(&mut all[0]);
        check(&filings, &[], &all, &mut findings);
        findings.broken.into_keys().collect()
    }

    #[test]
    fn an_answered_turn_has_each_step_once() {
        let broken = |own: &[Step], next: &[Step]| broken(Reply::Ok, [own, next], |_| ());
        assert_eq!(broken(&[Called, Reminded], &[Received, Delivered]), []);
        assert_eq!(broken(&[Called, Returned, Reminded], &[Delivered]), []);
        assert_eq!(broken(&[], &[]), [Rule::Whole]);
        assert_eq!(broken(&[Called], &[Received, Delivered]), [Rule::Whole]);
        assert_eq!(broken(&[Called, Reminded, Returned], &[Received, Delivered]), [Rule::Whole]);
    }

    #[test]
    fn an_undone_turn_leaves_no_step_and_no_entry() {
        assert_eq!(broken(Reply::Err, [&[], &[]], |_| ()), []);
        assert_eq!(broken(Reply::Err, [&[], &[Received]], |_| ()), [Rule::Unseen]);
        let spoil = |files: &mut Files| _ = files.maps[2].insert("0".into(), 70);
        assert_eq!(broken(Reply::Err, [&[], &[]], spoil), [Rule::Unseen]);
    }
}
