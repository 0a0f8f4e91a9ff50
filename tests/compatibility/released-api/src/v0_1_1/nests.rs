//! New methods of the builder, the handle and its requests.

use std::borrow::Cow;
use std::time::Duration;

use flock_actix::{
    Builder, Flock, Health, NestName, Outcomes, RequestError, ReviveAll, Start, StartMany,
    StartOrGet,
};

use crate::birds::Plain;
use crate::{gives, is};

const SECOND: Duration = Duration::from_secs(1);

fn builder(nest: Builder) -> Builder {
    let _: fn(Builder, Duration) -> Builder = Builder::idle_after::<Plain>;
    let _: fn(Builder, String) -> Builder = Builder::data::<String>;
    let nest = nest.label("gpu").label(String::from("gpu")).label(Cow::from("gpu"));
    nest.zone("east").zone(String::from("east")).zone(Cow::from("east"))
}

const fn at_compile_time(nest: Builder) -> Builder {
    let _: fn(Builder, usize) -> Builder = Builder::inbox_bytes;
    nest.inbox_bytes(1 << 20).join_only().ready_when_alone(true).wait_for_name(SECOND)
}

fn handle(flock: &Flock) {
    let _: fn(&Flock) -> Health = Flock::health;
    let _: fn(&Flock, &str, &[&str]) -> Result<NestName, RequestError> = Flock::nest_for::<Plain>;
    gives::<Outcomes<()>>(is::<ReviveAll>(flock.revive_all()).deadline(SECOND).into_future());
    let label = String::from("gpu");
    let _: Start<Plain> = flock.start("robin", ()).on("gpu").on(&label).on(label.clone());
    let _: StartOrGet<Plain> = flock.start_or_get("robin", ()).on("gpu").on(label.clone());
    let _: StartMany<Plain> = flock.start_many([("robin", ())]).on("gpu").on(label);
}

/// Programs use the re-exported crate, so its major version belongs to the API.
#[cfg(feature = "metrics")]
fn metrics(flock: &Flock) {
    use flock_actix::prometheus_client::collector::Collector;
    use flock_actix::prometheus_client::encoding::text::encode;
    use flock_actix::prometheus_client::registry::Registry;

    gives::<String>(flock.metrics());
    let _: fn(&Flock) -> Box<dyn Collector> = Flock::collector;
    let mut registry = Registry::default();
    registry.register_collector(flock.collector());
    let _: std::fmt::Result = encode(&mut String::new(), &registry);
}

#[cfg(feature = "http")]
fn http(nest: Builder) -> Builder {
    let _: fn(&Flock) -> Option<std::net::SocketAddr> = Flock::http_address;
    let _: fn(&Flock, &str) -> actix_web::Scope = Flock::http_scope;
    let text = String::from("localhost");
    let nest = nest.http("127.0.0.1:0").http(&text).http(text.clone());
    let nest = nest.http_token("token").http_token(&text).http_token(text.clone());
    nest.http_hosts(["localhost"]).http_hosts(&vec![text.clone()]).http_hosts(Some(text))
}

#[cfg(feature = "testing")]
fn testing(nest: Builder) -> Builder {
    use flock_actix::testing::TestClock;

    implement!(TestClock => Clone, std::fmt::Debug, Default, Send, Sync, Unpin);
    let _: [fn(&TestClock, Duration); 2] = [TestClock::set_ahead, TestClock::set_behind];
    let _: fn(Builder, &TestClock) -> Builder = Builder::clock;
    const fn at_compile_time(nest: Builder) -> Builder {
        nest.as_first_release()
    }
    let lookup = |_: &str| -> std::io::Result<Vec<std::net::SocketAddr>> { Ok(Vec::new()) };
    at_compile_time(nest).resolver(lookup)
}
