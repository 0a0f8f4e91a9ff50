mod block_1 {
    use flock_actix::prelude::*;

    #[derive(Hatch)]
    struct Guestbook {
        last_id: Stored<u64>,
        lines: StoredMap<u64, String>,
        #[hatch(map = "signers")]
        signers: StoredMap<String, u64>,
    }

    #[species("guestbook", id = u64)]
    impl Guestbook {
        fn sign(&mut self, name: String, line: String) {
            *self.last_id.write() += 1;
            self.lines.insert(*self.last_id.read(), line); // also `get_mut`, `remove` and `clear`
            self.signers.insert(name, *self.last_id.read());
        }

        fn page_before(&self, id: u64) -> Vec<String> {
            let lines = self.lines.read(); // a `BTreeMap`
            lines.range(..id).rev().take(20).map(|(_, line)| line.clone()).collect()
        }
    }
}

mod block_2 {
    use flock_actix::logs::{LogReader, StoredLog};
    use flock_actix::prelude::*;
    use flock_actix::views::Table;
    use serde::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize, Table)]
    #[table("ledger", of = Wallet, log = "ledger", id = wallet)]
    struct Line { cents: i64, why: String }

    #[derive(Hatch)]
    struct Wallet {
        cents: Stored<i64>,
        #[hatch(log = "ledger")]
        ledger: StoredLog<Line>,
    }

    #[species("wallet", id = u32)]
    impl Wallet {
        pub fn book(&mut self, cents: i64, why: String) {
            *self.cents.write() += cents;
            self.ledger.push(Line { cents, why });
        }
    }

    #[actix::main]
    async fn main() -> anyhow::Result<()> {
        let store = flock_actix::testing::MemoryStore::new(); // or "sqlite:shop.db"
        let flock = Flock::builder("shop").store(store).species::<Wallet>().local().await?;
        let wallet = flock.by_id::<Wallet>(7)?;
        wallet.book(500, "a gift".into()).await?;
        wallet.book(-200, "a book".into()).await?;

        let log = LogReader::<Line>::new(&wallet, "ledger");
        let last = log.last_page(1).await?;
        let earlier = log.before(last.positions.start, 50).await?;
        assert_eq!((last.items[0].cents, earlier.items[0].cents), (-200, 500));
        Ok(())
    }

    #[test]
    fn runs() -> impl std::process::Termination {
        main()
    }
}
