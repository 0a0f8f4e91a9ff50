//! The two builds. The old one counts in euros, and the new one in cents.

use std::time::Duration;

use flock_actix::Builder;

/// Accounts fall asleep often, so that both builds load what the other has stored.
const IDLE_AFTER: Duration = Duration::from_millis(400);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Build {
    #[default]
    Old,
    New,
}

/// A mistake in the new build. Each shows that one check can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Mistake {
    /// It stores a currency, which the old type lacks.
    StoresNewValues,
    /// Its view lacks `continues`.
    FillsOwnView,
    CreditsTwice,
    RunsTwice,
}

impl Build {
    pub fn add_to(self, nest: Builder, mistake: Option<Mistake>) -> Builder {
        match (self, mistake) {
            (Self::Old, _) => old::add_to(nest.data(None::<Mistake>)).view::<old::Balance>(),
            (Self::New, Some(Mistake::FillsOwnView)) => {
                new::add_to(nest.data(mistake)).view::<new::own_view::Balance>()
            }
            (Self::New, _) => new::add_to(nest.data(mistake)).view::<new::Balance>(),
        }
    }
}

/// The view of a build, with further options.
macro_rules! balances {
    ($($options:tt)*) => {
        #[derive(flock_actix::views::ViewRow, serde::Serialize, serde::Deserialize)]
        pub(crate) struct Balance {
            #[key]
            pub(crate) account: u64,
            pub(crate) euros: i64,
            pub(crate) sent: u64,
        }

        #[flock_actix::views::view("balances", of = Account $($options)*)]
        fn balances(account: u64, state: &State) -> Balance {
            Balance { account, euros: state.euros(), sent: state.sent }
        }
    };
}

/// The birds of a build. They use the `State` and `Line` of the module around them.
macro_rules! birds {
    ($scheduled:ident) => {
        use std::time::SystemTime;

        use flock_actix::state::StoredMap;
        use flock_actix::{Builder, Flock, Hatch, MethodError, Stored, species};
        use serde::{Deserialize, Serialize};

        use crate::deploys::books::{Check, Fault, Transfer};
        use crate::deploys::builds::{IDLE_AFTER, Mistake};

        #[derive(Hatch)]
        pub(crate) struct Account {
            state: Stored<State>,
            #[hatch(map = "lines")]
            lines: StoredMap<u64, Line>,
            flock: Flock,
            #[hatch(data)]
            mistake: Option<Mistake>,
        }

        #[species("account", id = u64)]
        impl Account {
            /// Returns how many transfers the account has sent.
            pub(crate) fn pay(&mut self, transfer: Transfer) -> Result<u64, MethodError> {
                self.book(transfer.id, -transfer.euros);
                self.state.write().sent += 1;
                let payee = self.flock.by_id::<Self>(transfer.to)?;
                self.state.deliver(&payee, AccountCreditMessage { transfer })?;
                Ok(self.state.read().sent)
            }

            fn credit(&mut self, transfer: Transfer) {
                let times = if self.mistake == Some(Mistake::CreditsTwice) { 2 } else { 1 };
                self.book(transfer.id, transfer.euros * times);
            }

            /// The balance by the state, and by the map.
            pub(crate) fn statement(&self) -> [i64; 2] {
                [self.state.read().euros(), self.lines.read().values().map(Line::euros).sum()]
            }
        }

        impl Account {
            fn book(&mut self, id: u64, euros: i64) {
                self.state.write().add(euros, self.mistake);
                self.lines.insert(id, Line::of(euros));
            }
        }

        #[derive(Hatch)]
        pub(crate) struct Office {
            times: Stored<Vec<SystemTime>>,
            #[hatch(data)]
            mistake: Option<Mistake>,
        }

        #[species("office")]
        impl Office {
            #[schedule("*/5 * * * * *", zone = "UTC")]
            fn $scheduled(&mut self, due: SystemTime) {
                let runs = if self.mistake == Some(Mistake::RunsTwice) { 2 } else { 1 };
                self.times.write().extend(vec![due; runs]);
            }

            pub(crate) fn times(&self) -> Vec<SystemTime> {
                self.times.read().clone()
            }
        }

        pub(super) fn add_to(nest: Builder) -> Builder {
            nest.species::<Office>().species::<Account>().idle_after::<Account>(IDLE_AFTER)
        }

        /// Makes the transfer, and then looks for it in the view.
        pub(crate) async fn make(nest: &Flock, transfer: Transfer) -> Result<(), Fault> {
            let payer = nest.by_id::<Account>(transfer.from).expect("the id is valid");
            let call = payer.pay(transfer).deadline(crate::deploys::books::DEADLINE);
            let answer = match transfer.id % 3 {
                0 => call.once(transfer.id.to_string()).await,
                _ => call.await,
            };
            let Ok(Ok(sent)) = answer else {
                return Check::Calls.fails(format!("{transfer:?} got {answer:?}"));
            };
            match nest.view::<Balance>().key(transfer.from).all().await.as_deref() {
                Ok([row]) if row.sent >= sent => Ok(()),
                Ok(_) => Check::Queries.fails(format!("the view lacks {transfer:?}")),
                Err(error) => Check::Queries.fails(error),
            }
        }
    };
}

pub(super) mod old {
    birds!(digest);
    balances!();

    #[derive(Default, Serialize, Deserialize)]
    pub(crate) struct State {
        pub(super) euros: i64,
        pub(super) sent: u64,
    }

    impl State {
        const fn euros(&self) -> i64 {
            self.euros
        }

        const fn add(&mut self, euros: i64, _: Option<Mistake>) {
            self.euros += euros;
        }
    }

    #[derive(Serialize, Deserialize)]
    pub(crate) struct Line(pub(super) i64);

    impl Line {
        const fn of(euros: i64) -> Self {
            Self(euros)
        }

        const fn euros(&self) -> i64 {
            self.0
        }
    }
}

pub(super) mod new {
    use flock_actix::state::{OldState, Versioned, versioned};

    use crate::deploys::builds::old;

    birds!(summary);
    balances!(, continues = "d8961f7d93e57092-285a68e4-fa9def06");

    pub(super) mod own_view {
        use crate::deploys::builds::new::{Account, State};

        balances!();
    }

    #[derive(Default, Serialize, Deserialize)]
    pub(crate) struct State {
        cents: i64,
        currency: Option<String>,
        sent: u64,
    }

    impl State {
        const fn euros(&self) -> i64 {
            self.cents / 100
        }

        fn add(&mut self, euros: i64, mistake: Option<Mistake>) {
            self.cents += euros * 100;
            self.currency = (mistake == Some(Mistake::StoresNewValues)).then(|| "EUR".into());
        }
    }

    #[versioned]
    impl Versioned for State {
        const VERSION: u32 = 2;

        fn upgrade(old: OldState) -> anyhow::Result<Self> {
            let old::State { euros, sent } = old.decode()?;
            Ok(Self { cents: euros * 100, currency: None, sent })
        }

        fn downgrade(&self) -> Option<old::State> {
            Some(old::State { euros: self.euros(), sent: self.sent })
        }
    }

    /// Its bytes look like those of the old type, so only the version tells what they mean.
    #[derive(Serialize, Deserialize)]
    pub(crate) struct Line(i64);

    impl Line {
        const fn of(euros: i64) -> Self {
            Self(euros * 100)
        }

        const fn euros(&self) -> i64 {
            self.0 / 100
        }
    }

    #[versioned]
    impl Versioned for Line {
        const VERSION: u32 = 2;

        fn upgrade(old: OldState) -> anyhow::Result<Self> {
            Ok(Self::of(old.decode::<old::Line>()?.0))
        }

        fn downgrade(&self) -> Option<old::Line> {
            Some(old::Line(self.euros()))
        }
    }
}
