//! The purchases of buyers, which take two jobs each, and whether they agree with what the provider has seen.

use std::collections::BTreeMap;

use rand::RngExt as _;
use rand::rngs::Xoshiro256PlusPlus;
use serde::{Deserialize, Serialize};

use crate::findings::{Findings, Rule};

pub const BUYERS: usize = 24;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Purchase {
    pub id: u64,
    pub buyer: usize,
    /// Whether the call fails after it has started the first job.
    pub is_undone: bool,
    /// Whether each method that takes a result fails when a nest first calls it.
    pub fails_at_first: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Step {
    /// Has several attempts.
    Charge,
    /// Has one attempt. The result of the charge starts it.
    Mail,
}

/// What a buyer has stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ledger {
    /// The key of each job, with its purchase.
    pub started: Vec<(String, u64, Step)>,
    /// The key of each job whose result was taken, with the provider's receipt, or whether it may have run.
    pub ended: Vec<(String, Result<u64, bool>)>,
}

/// What the provider has seen of one key.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    pub requests: u32,
    /// Set once a request has had its effect.
    pub receipt: Option<u64>,
}

impl Purchase {
    pub fn random(id: u64, random: &mut Xoshiro256PlusPlus) -> Self {
        let (is_undone, fails_at_first) = (random.random_ratio(1, 5), random.random_ratio(1, 5));
        Self { id, buyer: random.random_range(0..BUYERS), is_undone, fails_at_first }
    }
}

impl Ledger {
    pub fn is_settled(&self) -> bool {
        self.started.iter().all(|(key, ..)| self.ended.iter().any(|job| job.0 == *key))
    }
}

/// `purchases` says for each whether it was acknowledged. `ledger` has the lines of all buyers.
pub fn check(
    purchases: &[(Purchase, bool)],
    ledger: &Ledger,
    provider: &BTreeMap<String, Seen>,
    findings: &mut Findings,
) {
    let (mut results, mut steps) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, Vec<_>>::new());
    ledger.ended.iter().for_each(|(key, result)| results.entry(key).or_default().push(*result));
    for (key, id, step) in &ledger.started {
        steps.entry(*id).or_default().push(*step);
        let seen = provider.get(key).cloned().unwrap_or_default();
        let case = format!("{step:?} of purchase {id}, {seen:?}: {:?}", results.get(key));
        if *step == Step::Mail && seen.requests > 1 {
            findings.add(Rule::AtMostOnce, &case);
        }
        match results.get(key).map(Vec::as_slice) {
            None => findings.add(Rule::JobEnds, case),
            Some([Ok(receipt)]) if seen.receipt == Some(*receipt) => {}
            Some([Err(may_have_run)]) if *may_have_run || seen.receipt.is_none() => {}
            Some(_) => findings.add(Rule::OneResult, case),
        }
    }
    let started: BTreeMap<_, _> = ledger.started.iter().map(|(key, id, _)| (key, id)).collect();
    for (key, seen) in provider.iter().filter(|(key, _)| !started.contains_key(key)) {
        findings.add(Rule::JobCommitted, format_args!("no buyer has the key {key}: {seen:?}"));
    }
    for (purchase, is_acknowledged) in purchases {
        match steps.get(&purchase.id).map_or(&[][..], Vec::as_slice) {
            [] if !is_acknowledged => {}
            [Step::Charge, Step::Mail] if !purchase.is_undone => {}
            steps if purchase.is_undone => {
                findings.add(Rule::JobCommitted, format_args!("{purchase:?}: {steps:?}"))
            }
            steps => {
                findings.add(Rule::JobEnds, format_args!("{purchase:?} has the jobs {steps:?}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::purchases::*;

    #[test]
    fn each_rule_is_broken_by_its_fault() {
        let broken = |spoil: fn(&mut Ledger, &mut BTreeMap<String, Seen>)| {
            let purchase = Purchase { id: 7, buyer: 0, is_undone: false, fails_at_first: false };
            let mut ledger = Ledger {
                started: vec![("c".into(), 7, Step::Charge), ("m".into(), 7, Step::Mail)],
                ended: vec![("c".into(), Ok(1)), ("m".into(), Err(true))],
            };
            let seen = |requests, receipt| Seen { requests, receipt: Some(receipt) };
            let mut provider = [("c".into(), seen(3, 1)), ("m".into(), seen(1, 2))].into();
            spoil(&mut ledger, &mut provider);
            let mut findings = Findings::default();
            check(&[(purchase, true)], &ledger, &provider, &mut findings);
            findings.broken.into_keys().collect::<Vec<_>>()
        };
        assert_eq!(broken(|_, _| {}), []);
        assert_eq!(
            broken(|_, provider| _ = provider.insert("x".into(), Seen::default())),
            [Rule::JobCommitted]
        );
        assert_eq!(broken(|ledger, _| _ = ledger.ended.pop()), [Rule::JobEnds]);
        assert_eq!(broken(|ledger, seen| (*ledger, *seen) = Default::default()), [Rule::JobEnds]);
        assert_eq!(broken(|ledger, _| ledger.ended.push(("c".into(), Ok(1)))), [Rule::OneResult]);
        assert_eq!(broken(|ledger, _| ledger.ended[0].1 = Ok(2)), [Rule::OneResult]);
        assert_eq!(broken(|ledger, _| ledger.ended[1].1 = Err(false)), [Rule::OneResult]);
        assert_eq!(
            broken(|_, provider| provider.entry("m".into()).or_default().requests = 2),
            [Rule::AtMostOnce]
        );
    }
}
