mod block_1 {
    use flock_actix::{Flock, nests::Settings};

    async fn start() -> anyhow::Result<Flock> {
        let nest = Flock::builder("shop").bind("127.0.0.1:7101"); // your defaults come first
        Ok(nest.settings(Settings::from_env()?).join().await?) // FLOCK_BIND replaces the address
    }
}
