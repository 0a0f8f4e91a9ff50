//! Checks views: each query against the answer before it, and at the end all rows against all states.
//!
//! The expected rows are made here, without the views' functions.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::filing::{CLERKS, Files, MAPS, Map, Reply};
use crate::findings::{Findings, Rule};
use crate::replay;

/// How many turns of each clerk [`Subject::Turns`] has.
pub const LAST_TURNS: usize = 2;

/// The map of [`Subject::Entries`]. Its name is the beginning of another one's.
const VIEWED_MAP: usize = 1;

/// A bird's name and two numbers. Each view is sorted like these.
pub type Row = (String, u64, u64);

/// The stored list of each tenant.
pub type Tenants = BTreeMap<String, Vec<u64>>;

/// One of the views.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// The place and the number of a clerk's last turns.
    Turns,
    /// A row for each entry of a clerk's map `file`, with the entry's value and then its key.
    Entries,
    /// The place and the number of all that a tenant has.
    Rents,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Found {
    Rows(Vec<Row>),
    Incomplete,
    /// The nest or the store is away.
    Unavailable,
    /// No fault explains the error.
    Wrong(String),
}

/// What a client knows about a bird from its answers.
#[derive(Clone, Debug)]
pub enum Known {
    /// The clerk has kept at least this many turns.
    Clerk { clerk: usize, turns: usize, is_last_undone: bool },
    /// The tenant's list begins with `kept`, and has nothing of `erased`.
    Tenant { name: String, kept: Vec<u64>, erased: Vec<u64> },
}

/// A query for one bird's rows, right after an answer.
#[derive(Debug)]
pub struct Query {
    pub subject: Subject,
    pub known: Known,
    pub time: Range<Duration>,
    pub found: Found,
}

impl Subject {
    pub const ALL: [Self; 3] = [Self::Turns, Self::Entries, Self::Rents];
}

impl Known {
    /// `None` if the reply isn't the clerk's.
    pub const fn of_clerk(clerk: usize, reply: &Reply) -> Option<Self> {
        let (turns, is_last_undone) = match reply {
            Reply::Ok(before) => (before.list.length + 1, false),
            Reply::Err(before) => (before.list.length, true),
            Reply::OverLimit => (0, true),
            _ => return None,
        };
        Some(Self::Clerk { clerk, turns, is_last_undone })
    }

    pub fn bird(&self) -> String {
        match self {
            Self::Clerk { clerk, .. } => clerk_name(*clerk),
            Self::Tenant { name, .. } => name.clone(),
        }
    }

    pub const fn subjects(&self) -> &'static [Subject] {
        match self {
            Self::Clerk { .. } => &[Subject::Turns, Subject::Entries],
            Self::Tenant { .. } => &[Subject::Rents],
        }
    }
}

/// Each of `rollbacks` lasts from the first nest without views until the views were complete again.
/// `files` has what each clerk has stored at the end.
pub fn check(
    queries: &[Query],
    rollbacks: &[Range<Duration>],
    files: &[Files],
    findings: &mut Findings,
) {
    let maps: Vec<_> = files.iter().map(|clerk| map_after_each_turn(&clerk.list)).collect();
    for query @ Query { subject, known, time, found } in queries {
        let is_right = match (found, known) {
            (Found::Rows(rows), &Known::Clerk { clerk, turns, .. }) => {
                let (list, maps) = (&files[clerk - CLERKS.start].list, &maps[clerk - CLERKS.start]);
                (turns..=list.len())
                    .any(|at| *rows == clerk_rows(*subject, clerk, &list[..at], &maps[at]))
            }
            (Found::Rows(rows), Known::Tenant { name, kept, erased }) => {
                rows.starts_with(&list_rows(name, kept, 0))
                    && !rows.iter().any(|(_, _, number)| erased.contains(number))
            }
            (Found::Incomplete, _) => rollbacks
                .iter()
                .any(|rollback| rollback.start <= time.end && time.start <= rollback.end),
            (Found::Unavailable, _) => true,
            (Found::Wrong(_), _) => false,
        };
        if !is_right {
            let rule = if matches!(found, Found::Rows(_)) { Rule::Queried } else { Rule::Complete };
            findings.add(rule, format_args!("{query:?}"));
        }
    }
}

/// `views` has all rows of each of [`Subject::ALL`], when no bird changes any more.
pub fn recompute(views: &[Vec<Row>], files: &[Files], tenants: &Tenants, findings: &mut Findings) {
    for (subject, rows) in Subject::ALL.into_iter().zip(views) {
        let mut wanted: Vec<_> = match subject {
            Subject::Rents => {
                tenants.iter().flat_map(|(tenant, list)| list_rows(tenant, list, 0)).collect()
            }
            Subject::Turns | Subject::Entries => (CLERKS.zip(files))
                .flat_map(|(clerk, file)| {
                    clerk_rows(subject, clerk, &file.list, &file.maps[VIEWED_MAP])
                })
                .collect(),
        };
        wanted.sort_unstable();
        if *rows != wanted {
            let [extra, absent] = [(rows, &wanted), (&wanted, rows)].map(|(these, those)| {
                these.iter().filter(|row| !those.contains(row)).collect::<Vec<_>>()
            });
            let case = format_args!("{subject:?} has {extra:?} instead of {absent:?}");
            findings.add(Rule::Recomputed, case);
        }
    }
}

/// The viewed map for each beginning of a clerk's list.
fn map_after_each_turn(list: &[u64]) -> Vec<Map> {
    let mut maps = <[Map; MAPS]>::default();
    let later = list.iter().map(|number| {
        replay::apply(*number, &mut maps);
        maps[VIEWED_MAP].clone()
    });
    std::iter::once(Map::new()).chain(later).collect()
}

fn clerk_rows(subject: Subject, clerk: usize, list: &[u64], map: &Map) -> Vec<Row> {
    let name = clerk_name(clerk);
    if subject == Subject::Turns {
        return list_rows(&name, list, list.len().saturating_sub(LAST_TURNS));
    }
    let rows =
        map.iter().filter_map(|(key, value)| Some((name.clone(), *value, key.parse().ok()?)));
    let mut rows: Vec<_> = rows.collect();
    rows.sort_unstable();
    rows
}

fn list_rows(bird: &str, list: &[u64], from: usize) -> Vec<Row> {
    (from..list.len()).map(|place| (bird.into(), place as u64, list[place])).collect()
}

fn clerk_name(clerk: usize) -> String {
    format!("clerk-{clerk}")
}

#[cfg(test)]
mod tests {
    use crate::queries::*;

    /// The rules that a query breaks if the first clerk has kept the turns 10, 20 and 30.
    fn broken(known: &Known, list: &[u64], from: usize) -> Vec<Rule> {
        let query = Query {
            subject: known.subjects()[0],
            known: known.clone(),
            time: Range::default(),
            found: Found::Rows(list_rows(&known.bird(), list, from)),
        };
        let files = [Files { list: vec![10, 20, 30], ..Files::default() }];
        let mut findings = Findings::default();
        check(&[query], &[], &files, &mut findings);
        findings.broken.into_keys().collect()
    }

    #[test]
    fn a_query_may_see_later_turns_but_no_earlier_or_undone_one() {
        let known = Known::Clerk { clerk: CLERKS.start, turns: 2, is_last_undone: false };
        assert_eq!(broken(&known, &[10, 20], 0), []);
        assert_eq!(broken(&known, &[10, 20, 30], 1), []);
        assert_eq!(broken(&known, &[10], 0), [Rule::Queried]);
        assert_eq!(broken(&known, &[10, 20, 40], 1), [Rule::Queried]);
    }

    #[test]
    fn a_query_sees_nothing_of_a_deleted_tenant() {
        let known = Known::Tenant { name: "tenant".into(), kept: vec![], erased: vec![1] };
        assert_eq!(broken(&known, &[], 0), []);
        assert_eq!(broken(&known, &[1], 0), [Rule::Queried]);
    }
}
