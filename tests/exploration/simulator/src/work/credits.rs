//! The credits and patches to wallets, and whether each has taken effect once through all builds (invariant I30).

use std::collections::BTreeMap;

use flock_actix::MethodError;
use flock_actix::calls::CallError;
use flock_workloads::errors::is_refusal;
use rand::RngExt as _;
use rand::rngs::Xoshiro256PlusPlus;
use serde::{Deserialize, Serialize};

pub(super) const CENTS: u64 = 100;

pub(super) const WALLETS_PER_PHASE: u64 = 5;

pub(super) const PAYERS: u64 = 4;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Credit {
    pub(super) id: u64,
    pub(super) wallet: u64,
    pub(super) mode: CallMode,
    /// Whether the wallet's method returns `Err` after its changes.
    pub(super) is_declined: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum CallMode {
    Plain,
    Keyed,
    AskedBy(u64),
}

/// What a call or an ask was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Taken,
    Declined,
    /// The error says that nothing has changed.
    Refused,
    /// The call was refused, because the nest's build can't read the upgraded wallet.
    Stranded,
    Unknown,
}

/// What a wallet has, in cents.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Statement {
    pub(super) balance: u64,
    /// The id of each credit, and whether the old build has taken it.
    pub(super) credits: Vec<(u64, bool)>,
    pub(super) lines: BTreeMap<u64, u64>,
    pub(super) marks: Vec<u64>,
}

/// What payers have stored.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Asked {
    pub(super) begun: Vec<u64>,
    pub(super) ended: Vec<(u64, Outcome)>,
}

impl Credit {
    pub(super) fn random(id: u64, wallets: u64, random: &mut Xoshiro256PlusPlus) -> Self {
        let mode = match random.random_range(0..3) {
            0 => CallMode::Plain,
            1 => CallMode::Keyed,
            _ => CallMode::AskedBy(random.random_range(0..PAYERS)),
        };
        Self {
            id,
            wallet: random.random_range(0..wallets),
            mode,
            is_declined: random.random_ratio(1, 6),
        }
    }

    pub(super) const fn euros(&self) -> u64 {
        1 + self.id % 9
    }

    /// Whether a patch of its wallet races with the credit.
    pub(super) const fn has_patch(&self) -> bool {
        self.id.is_multiple_of(3)
    }

    /// Half of the wallets have no map, so that only the version of the state protects them.
    pub(super) const fn has_line(&self) -> bool {
        self.wallet % 2 == 1
    }
}

impl Outcome {
    pub(super) fn of(result: &Result<Result<(), MethodError>, CallError>) -> Self {
        match result {
            Ok(Ok(())) => Self::Taken,
            Ok(Err(_)) => Self::Declined,
            Err(CallError::NotHatched { reason }) if reason.contains("newer build") => {
                Self::Stranded
            }
            Err(error) if is_refusal(error) => Self::Refused,
            Err(_) => Self::Unknown,
        }
    }

    pub(super) fn of_patch(result: &Result<bool, CallError>) -> Self {
        match result {
            Ok(true) => Self::Taken,
            // No other patch sets its mark, so this outcome fits only if it has had no effect.
            Ok(false) | Err(CallError::NoSuchBird) => Self::Refused,
            Err(error) => Self::of(&Err(error.clone())),
        }
    }

    /// Whether a call with this outcome may have taken effect this many times.
    const fn allows(self, times: usize) -> bool {
        match self {
            Self::Taken => times == 1,
            Self::Declined | Self::Refused | Self::Stranded => times == 0,
            Self::Unknown => times <= 1,
        }
    }
}

/// `statements` has one for each wallet, read after all asks have ended. The error is the first violation.
pub(super) fn check(
    credits: &[(Credit, Outcome)],
    asked: &Asked,
    statements: &[Statement],
) -> Result<(), String> {
    for (wallet, statement) in (0..).zip(statements) {
        let mut lines = BTreeMap::new();
        let mut balance = 0;
        for (credit, reported) in credits.iter().filter(|entry| entry.0.wallet == wallet) {
            let outcome = outcome_at_wallet(credit, *reported, asked)?;
            let times = statement.credits.iter().filter(|entry| entry.0 == credit.id).count();
            if !outcome.allows(times) || (credit.is_declined && times > 0) {
                return Err(format!(
                    "{credit:?} was told {outcome:?}, and took effect {times} times"
                ));
            }
            if times == 1 {
                balance += credit.euros() * CENTS;
                lines.extend(credit.has_line().then(|| (credit.id, credit.euros() * CENTS)));
            }
        }
        if balance != statement.balance || lines != statement.lines {
            return Err(format!(
                "wallet {wallet} has {statement:?} instead of {balance} and {lines:?}"
            ));
        }
    }
    Ok(())
}

pub(super) fn check_patches(
    patches: &[(Credit, Outcome)],
    statements: &[Statement],
) -> Result<(), String> {
    for (credit, reported) in patches {
        let is_marked = statements[credit.wallet as usize].marks.contains(&credit.id);
        if !reported.allows(is_marked.into()) {
            return Err(format!(
                "the patch beside {credit:?} was told {reported:?}; marked: {is_marked}"
            ));
        }
    }
    Ok(())
}

/// For a credit through a payer, `reported` is the outcome of the call to that payer.
fn outcome_at_wallet(credit: &Credit, reported: Outcome, asked: &Asked) -> Result<Outcome, String> {
    if !matches!(credit.mode, CallMode::AskedBy(_)) {
        return Ok(reported);
    }
    let begun = asked.begun.iter().filter(|id| **id == credit.id).count();
    let ended: Vec<_> =
        asked.ended.iter().filter(|entry| entry.0 == credit.id).map(|entry| entry.1).collect();
    match ended[..] {
        [] if begun == 0 && reported.allows(0) => Ok(Outcome::Refused),
        // No scenario lasts as long as an ask is repeated, so none may give up.
        [answer @ (Outcome::Taken | Outcome::Declined)] if begun == 1 && reported.allows(1) => {
            Ok(answer)
        }
        _ => Err(format!(
            "{credit:?} was told {reported:?}, and its {begun} asks ended as {ended:?}"
        )),
    }
}

#[cfg(test)]
mod tests {
    use crate::work::credits::*;

    /// Checks a credit of 2 euros that a payer has asked for, after `spoil` has changed what is stored.
    fn is_right(spoil: fn(&mut Asked, &mut Statement)) -> bool {
        let credit = Credit { id: 1, wallet: 1, mode: CallMode::AskedBy(0), is_declined: false };
        let mut asked = Asked { begun: vec![1], ended: vec![(1, Outcome::Taken)] };
        let mut statement = Statement {
            balance: 200,
            credits: vec![(1, true)],
            lines: [(1, 200)].into(),
            marks: Vec::new(),
        };
        spoil(&mut asked, &mut statement);
        check(&[(credit, Outcome::Taken)], &asked, &[Statement::default(), statement]).is_ok()
    }

    #[test]
    fn an_asked_credit_is_answered_once_and_stored_once_in_cents() {
        assert!(is_right(|_, _| {}));
        assert!(!is_right(|asked, _| asked.ended.clear()));
        assert!(!is_right(|asked, _| asked.ended.push((1, Outcome::Taken))));
        assert!(!is_right(|asked, _| asked.ended[0].1 = Outcome::Declined));
        assert!(!is_right(|_, wallet| *wallet = Statement::default()));
        assert!(!is_right(|_, wallet| wallet.credits.push((1, false))));
        assert!(!is_right(|_, wallet| wallet.balance = 2));
        assert!(!is_right(|_, wallet| wallet.lines = [(1, 2)].into()));
    }
}
