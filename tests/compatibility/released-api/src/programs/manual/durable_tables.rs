mod block_1 {
    use flock_actix::prelude::*;
    use flock_actix::views::Table;
    use serde::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize, Table)]
    #[table("orders", of = Order)]
    #[table(list(ByCustomer = (customer, cents)))]
    struct OrderState {
        customer: String,
        cents: i64,
        #[table(skip)]
        notes: Vec<String>,
    }

    #[derive(Hatch)]
    struct Order { state: Stored<Option<OrderState>> } // `None` has no row

    #[species("order", id = u32)]
    impl Order {
        pub fn place(&mut self, customer: String, cents: i64) {
            *self.state.write() = Some(OrderState { customer, cents, notes: vec![] });
        }
    }

    #[actix_web::main]
    async fn main() -> anyhow::Result<()> {
        let store = flock_actix::testing::MemoryStore::new(); // or "sqlite:shop.db"
        let flock = Flock::builder("shop").store(store).species::<Order>().local().await?;
        flock.view::<ByCustomer>().filled().await?; // a service needn't wait
        flock.by_id::<Order>(7)?.place("ada".into(), 1250).await?;

        // Ada's orders of 1,000 cents or more, the largest first.
        let page = flock.view::<ByCustomer>().key("ada").range(1000..).rev().page(50).await?;
        assert_eq!((page.rows[0].id, page.rows[0].cents), (7, 1250));
        Ok(())
    }

    #[test]
    fn runs() -> impl std::process::Termination {
        main()
    }
}

mod block_2 {
    use std::collections::BTreeSet;

    use flock_actix::prelude::*;
    use flock_actix::views::{ViewRow, view};
    use serde::{Deserialize, Serialize};

    #[derive(Hatch)]
    struct Post { title: Stored<String> }

    #[species("post", id = u32)]
    impl Post {
        pub fn rename(&mut self, title: String) {
            *self.title.write() = title;
        }
    }

    #[derive(ViewRow, Serialize, Deserialize)]
    struct Word { #[key] word: String, post: u32 }

    #[view("words", of = Post)]
    fn words(post: u32, title: &str) -> Vec<Word> {
        let words = title.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
        let words: BTreeSet<_> = words.map(str::to_lowercase).collect();
        words.into_iter().map(|word| Word { word, post }).collect()
    }

    #[actix_web::main]
    async fn main() -> anyhow::Result<()> {
        let nest = Flock::builder("blog").store(flock_actix::testing::MemoryStore::new());
        let flock = nest.species::<Post>().view::<Word>().local().await?;
        flock.view::<Word>().filled().await?;
        flock.by_id::<Post>(7)?.rename("The Early Bird".into()).await?;

        let found = flock.view::<Word>().starts_with("ear").page(50).await?;
        assert_eq!(found.rows[0].post, 7);
        Ok(())
    }

    #[test]
    fn runs() -> impl std::process::Termination {
        main()
    }
}
