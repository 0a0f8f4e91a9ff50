mod block_1 {
    use flock_actix::state::{OldState, Versioned, versioned};
    use serde::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize)]
    struct BalanceV1 { euros: i64 }

    #[derive(Default, Serialize, Deserialize)]
    struct Balance { cents: i64 }

    #[versioned]
    impl Versioned for Balance {
        const VERSION: u32 = 2; // a type without `Versioned` has version 1

        fn upgrade(old: OldState) -> anyhow::Result<Self> { // for every lower `old.version()`
            Ok(Balance { cents: old.decode::<BalanceV1>()?.euros * 100 })
        }

        fn downgrade(&self) -> Option<BalanceV1> { // the version before this one
            (self.cents % 100 == 0).then_some(BalanceV1 { euros: self.cents / 100 })
        }
    }
}
