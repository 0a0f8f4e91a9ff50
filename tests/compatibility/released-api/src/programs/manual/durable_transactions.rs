mod block_1 {
    use flock_actix::prelude::*;
    use flock_actix::transactions::Transact;

    #[derive(Debug, thiserror::Error, serde::Serialize, serde::Deserialize)]
    enum Declined {
        #[error("sold out")]
        SoldOut,
        #[error("too little money")]
        NoMoney,
        #[error(transparent)]
        Flock(MethodError), // for an invalid id
    }
    flock_actix::from_flock_errors!(Declined::Flock);

    async fn check_out(flock: &Flock, key: &str, user: u64, cart: &[(u64, u64)]) -> anyhow::Result<u64> {
        let wallet = flock.by_id::<Wallet>(user)?;
        let invoices = flock.by_id::<Invoices>(2027)?;
        let checkout = wallet.transaction("check out", key, cart).run(async |tx| {
            let mut total = 0;
            for &(item, units) in cart {
                let (seller, cents) = tx.call(flock.by_id::<Item>(item)?.sell(units)).await?;
                tx.call(flock.by_id::<Wallet>(seller)?.credit(cents)).await;
                total += cents;
            }
            tx.call(wallet.debit(total)).await?;
            Ok::<_, Declined>(tx.call(invoices.draw()).await)
        });
        Ok(checkout.await??) // first Flock's error, then yours
    }

    #[derive(Default, serde::Serialize, serde::Deserialize)]
    struct Stock { units: u64, price: u64, seller: u64 }

    #[derive(Hatch)]
    struct Item(Stored<Stock>);

    #[species("item", id = u64)]
    impl Item {
        fn sell(&mut self, units: u64) -> Result<(u64, u64), Declined> {
            let mut stock = self.0.write();
            stock.units = stock.units.checked_sub(units).ok_or(Declined::SoldOut)?;
            Ok((stock.seller, units * stock.price))
        }
    }

    #[derive(Hatch)]
    struct Wallet(Stored<u64>);

    #[species("wallet", id = u64)]
    impl Wallet {
        fn credit(&mut self, cents: u64) {
            *self.0.write() += cents;
        }

        fn debit(&mut self, cents: u64) -> Result<(), Declined> {
            let mut balance = self.0.write();
            *balance = balance.checked_sub(cents).ok_or(Declined::NoMoney)?;
            Ok(())
        }
    }

    #[derive(Hatch)]
    struct Invoices(Stored<u64>);

    #[species("invoices", id = u16)] // one bird for each year
    impl Invoices {
        fn draw(&mut self) -> u64 {
            *self.0.write() += 1;
            *self.0.read()
        }
    }
}

mod block_2 {
    use flock_actix::prelude::*;
    use flock_actix::{transactions::Transact, views::Table};

    async fn create(flock: &Flock, account: u32, id: u32) -> anyhow::Result<()> {
        let held = flock.by_id::<Account>(account)?;
        let project = flock.by_id::<Project>(id)?;
        let created = held.transaction("create", id.to_string(), &id).run(async |tx| {
            let projects = flock.view::<ByAccount>().key(account).count().await?;
            if projects >= tx.call(held.limit()).await {
                return Err(MethodError::from("the plan is full"));
            }
            Ok(tx.call(project.create(account)).await)
        });
        Ok(created.await??)
    }

    #[derive(Hatch)]
    struct Account { extra_projects: Stored<u64> }

    #[species("account", id = u32)]
    impl Account {
        fn limit(&self) -> u64 {
            3 + *self.extra_projects.read()
        }
    }

    #[derive(serde::Serialize, serde::Deserialize, Table)]
    #[table("projects", of = Project, list(ByAccount = account))]
    struct ProjectState { account: u32 }

    #[derive(Hatch)]
    struct Project(Stored<Option<ProjectState>>);

    #[species("project", id = u32)]
    impl Project {
        fn create(&mut self, account: u32) {
            *self.0.write() = Some(ProjectState { account });
        }
    }
}

mod block_3 {
    use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
    use flock_actix::prelude::*;
    use flock_actix::transactions::Transact;

    #[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
    struct Sale { buyer: u64, seller: u64, cents: i64 }

    #[derive(Hatch)]
    struct Lot(Stored<Sale>);

    #[species("lot", id = u64)]
    impl Lot {
        fn close(&mut self, _: Reminder) -> Result<(), MethodError> {
            let sale = self.0.read().clone();
            self.0.run("pay", sale)?;
            Ok(())
        }

        fn paid(&mut self, done: Done<Sale>) {
            println!("paid: {}", matches!(done.result, Ok(Ok(()))));
        }
    }

    impl Job for Sale {
        type Output = Result<(), MethodError>;

        async fn run(self, attempt: Attempt) -> Result<Self::Output, AttemptError> {
            let buyer = attempt.flock().by_id::<Wallet>(self.buyer)?;
            let seller = attempt.flock().by_id::<Wallet>(self.seller)?;
            let paid = buyer.transaction("pay", attempt.key(), &self).run(async |tx| {
                tx.call(buyer.add(-self.cents)).await?;
                tx.call(seller.add(self.cents)).await
            });
            Ok(paid.await?) // after Flock's error, the job tries again
        }
    }

    #[derive(Hatch)]
    struct Wallet(Stored<u64>);

    #[species("wallet", id = u64)]
    impl Wallet {
        fn add(&mut self, cents: i64) -> Result<(), MethodError> {
            let balance = self.0.read().checked_add_signed(cents).ok_or("too little money")?;
            *self.0.write() = balance;
            Ok(())
        }
    }
}

mod block_4 {
    use flock_actix::prelude::*;
    use flock_actix::transactions::Transact;

    const E_MAIL: &str = "e-mail"; // names the set of values, and is stored

    async fn change_address(flock: &Flock, key: &str, id: u64, address: &str) -> anyhow::Result<()> {
        let user = flock.by_id::<User>(id)?;
        let change = user.transaction("change address", key, address).run(async |tx| {
            let old = tx.call(user.set_address(address.into())).await;
            tx.change_claim(E_MAIL, old, address, &user).await
        });
        Ok(change.await??)
    }

    #[derive(Hatch)]
    struct User(Stored<Option<String>>);

    #[species("user", id = u64)]
    impl User {
        fn set_address(&mut self, address: String) -> Option<String> {
            self.0.write().replace(address)
        }
    }
}
