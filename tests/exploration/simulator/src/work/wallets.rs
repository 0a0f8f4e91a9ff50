//! Wallets, and the payers that credit them by asking. The old build counts in euros, and the new one in
//! cents. The fields stay the same, so only its version tells what a value means.

/// Makes a wallet large enough to matter to a budget of memory.
pub(super) const PADDING: usize = 16 << 10;

/// The birds of one build. They use the `State`, `Line` and `PER_EURO` of the module around them.
macro_rules! birds {
    () => {
        use std::collections::BTreeMap;
        use std::time::Duration;

        use flock_actix::calls::CallError;
        use flock_actix::jobs::{Ask, Done};
        use flock_actix::state::StoredMap;
        use flock_actix::{Builder, Flock, Hatch, MethodError, Stored, species};
        use serde::{Deserialize, Serialize};

        use crate::work::builds::IDLE_AFTER;
        use crate::work::credits::{Asked, CallMode, Credit, Outcome, Statement};
        use crate::work::wallets::PADDING;

        #[derive(Default, Serialize, Deserialize)]
        pub(crate) struct State {
            pub(super) balance: u64,
            /// The id of each credit, and whether the old build has taken it.
            pub(super) credits: Vec<(u64, bool)>,
            pub(super) padding: String,
            /// Only patches change these.
            pub(super) marks: BTreeMap<u64, bool>,
        }

        #[derive(Serialize, Deserialize)]
        pub(crate) struct Line {
            pub(super) amount: u64,
        }

        #[derive(Hatch)]
        pub(crate) struct Wallet {
            state: Stored<State>,
            #[hatch(map = "lines")]
            lines: StoredMap<u64, Line>,
        }

        #[species("wallet", id = u64)]
        impl Wallet {
            #[message(type = Deposit)]
            pub(crate) fn deposit(&mut self, credit: Credit) -> Result<(), MethodError> {
                let amount = credit.euros() * PER_EURO;
                let mut state = self.state.write();
                state.balance += amount;
                state.credits.push((credit.id, PER_EURO == 1));
                state.padding = "x".repeat(PADDING);
                if credit.has_line() {
                    self.lines.insert(credit.id, Line { amount });
                }
                if credit.is_declined { Err("the credit is declined".into()) } else { Ok(()) }
            }

            pub(crate) fn statement(&self) -> Statement {
                Statement {
                    balance: self.state.read().balance,
                    credits: self.state.read().credits.clone(),
                    lines: self.lines.read().iter().map(|(id, line)| (*id, line.amount)).collect(),
                    marks: self.state.read().marks.keys().copied().collect(),
                }
            }
        }

        #[derive(Hatch)]
        pub(crate) struct Payer {
            asked: Stored<Asked>,
            flock: Flock,
        }

        #[species("payer", id = u64)]
        impl Payer {
            pub(crate) fn pay(&mut self, credit: Credit) -> Result<(), MethodError> {
                let wallet = self.flock.by_id::<Wallet>(credit.wallet)?;
                self.asked.ask("credit", wallet.deposit(credit))?;
                self.asked.write().begun.push(credit.id);
                Ok(())
            }

            fn paid(&mut self, done: Done<Ask<Wallet, Deposit>>) {
                let outcome = match done.result {
                    Ok(Ok(())) => Outcome::Taken,
                    Ok(Err(_)) => Outcome::Declined,
                    Err(failure) if failure.may_have_run => Outcome::Unknown,
                    Err(_) => Outcome::Refused,
                };
                self.asked.write().ended.push((done.job.message.credit.id, outcome));
            }
        }

        pub(crate) fn add_to(nest: Builder, wallets_idle: Duration) -> Builder {
            let nest = nest.species::<Wallet>().idle_after::<Wallet>(wallets_idle);
            nest.species::<Payer>().idle_after::<Payer>(IDLE_AFTER)
        }

        /// Patches the credit's id into the marks of its wallet.
        pub(crate) async fn mark(nest: &Flock, credit: Credit) -> Result<bool, CallError> {
            let wallet = nest.by_id::<Wallet>(credit.wallet).expect("the id is valid");
            let json = format!(r#"{{"marks": {{"{}": true}}}}"#, credit.id);
            nest.patch(&wallet, &json, "a simulation", format!("mark {}", credit.id)).await
        }

        /// Calls the credit's wallet, or its payer.
        pub(crate) async fn call(
            nest: &Flock,
            credit: Credit,
            deadline: Duration,
        ) -> Result<Result<(), MethodError>, CallError> {
            let wallet = nest.by_id::<Wallet>(credit.wallet).expect("the id is valid");
            match credit.mode {
                CallMode::Plain => wallet.deposit(credit).deadline(deadline).await,
                CallMode::Keyed => {
                    wallet.deposit(credit).once(credit.id.to_string()).deadline(deadline).await
                }
                CallMode::AskedBy(payer) => {
                    let payer = nest.by_id::<Payer>(payer).expect("the id is valid");
                    payer.pay(credit).deadline(deadline).await
                }
            }
        }
    };
}

pub(super) mod old {
    const PER_EURO: u64 = 1;

    birds!();
}

pub(super) mod new {
    use flock_actix::state::{OldState, Versioned, versioned};
    use flock_actix::views::{ViewRow, view};

    use crate::work::credits::CENTS;

    const PER_EURO: u64 = CENTS;

    birds!();

    #[versioned]
    impl Versioned for State {
        const VERSION: u32 = 2;

        fn upgrade(old: OldState) -> anyhow::Result<Self> {
            let super::old::State { balance, credits, padding, marks } = old.decode()?;
            Ok(Self { balance: balance * CENTS, credits, padding, marks })
        }
    }

    #[versioned]
    impl Versioned for Line {
        const VERSION: u32 = 2;

        fn upgrade(old: OldState) -> anyhow::Result<Self> {
            Ok(Self { amount: old.decode::<super::old::Line>()?.amount * CENTS })
        }
    }

    #[derive(ViewRow, Serialize, Deserialize)]
    pub(crate) struct Balance {
        #[key]
        pub(crate) wallet: u64,
        pub(crate) cents: u64,
    }

    #[view("balances", of = Wallet)]
    fn balances(wallet: u64, state: &State) -> Option<Balance> {
        (state.balance > 0).then_some(Balance { wallet, cents: state.balance })
    }
}
