mod block_1 {
    use flock_actix::prelude::*;

    #[derive(Hatch)]
    struct Wallet { cents: Stored<i64> }

    #[species("wallet", id = u32)]
    impl Wallet {
        #[message(inbox)]
        pub fn credit(&mut self, cents: i64) -> i64 {
            *self.cents.write() += cents;
            *self.cents.read()
        }
    }
}
