//! The routes and fields for species, stored birds and settings.

use flock_actix::feeds::Following;
use flock_actix::nests::Policy;
use flock_actix::testing::TestFlock;
use flock_actix::{Builder, Flock};

use crate::PATIENCE;
use crate::routes::client::{TOKEN, get, json_of, request, until};
use crate::routes::shapes::Shapes;
use crate::species::account::{Account, AddAfter, Amounts, BROKEN, Pay, Vault};
use crate::species::room::Add;

#[tokio::test(flavor = "multi_thread")]
async fn the_json_api_has_all_released_routes_and_fields() {
    let mut flock = TestFlock::with(3, |nest| watched(nest).policy(Policy::Majority)).await;
    let (nest, mut shapes) =
        (&flock.nest(0).clone(), Shapes::of(include_str!("durable_birds.json")));
    let _following = use_birds(nest).await;
    let is_action = |path: &str| path.starts_with("/POST");
    read_until(nest, &mut shapes, |path| {
        is_action(path) || path.contains("store_error") || path.contains("problem")
    });
    flock.store().set_away(true);
    read_until(nest, &mut shapes, is_action);
    flock.store().set_away(false);

    let mut act = |action: &str, name: &str| {
        let response = until(|| {
            let body = format!(r#"{{"name": "{name}"}}"#);
            let response = request(nest, "POST", &format!("api/{action}"), &body);
            if response.status() == 200 { Ok(response) } else { Err(format!("{response:?}")) }
        });
        shapes.check(&format!("POST api/{action}"), &json_of(response));
    };
    act("delete", "vault");
    act("stop", "account-1");
    flock.kill(2).await;
    act("forget", "nest-2");
    assert_eq!(shapes.unseen().next(), None);
}

pub(crate) fn watched(nest: Builder) -> Builder {
    let nest = nest.species::<Account>().species::<Vault>().app_version("2.7.1");
    nest.http("127.0.0.1:0").http_token(TOKEN)
}

/// Does all that gives the responses their optional fields, and the metrics their series.
pub(crate) async fn use_birds(nest: &Flock) -> Following<Vec<u64>, u64, u8> {
    let account = |id: u32| nest.by_id::<Account>(id).expect("a name");
    nest.start::<Vault>("vault", ()).deadline(PATIENCE).await.expect("it starts");
    account(BROKEN).send(Add(1)).deadline(PATIENCE).await.expect_err("it can't hatch");
    assert_eq!(account(1).send(Add(1)).deadline(PATIENCE).await, Ok(1));
    assert_eq!(account(1).send(Pay(BROKEN, 1)).deadline(PATIENCE).await, Ok(()));
    assert_eq!(account(1).send(AddAfter(100 * PATIENCE, 1)).deadline(PATIENCE).await, Ok(()));
    account(1).follow(Amounts).await.expect("it has a feed")
}

/// Reads all routes until they have shown all released values, except those that `may_lack` picks.
fn read_until(nest: &Flock, shapes: &mut Shapes, may_lack: impl Fn(&str) -> bool) {
    until(|| {
        // Rates and latencies need calls.
        tokio::spawn(nest.by_id::<Account>(2).expect("a name").send(Add(1)));
        for route in ["nests", "species", "config", "bird?name=account-1", "bird?name=vault"] {
            let route = format!("api/{route}");
            shapes.check(route.split('?').next().unwrap_or(&route), &get(nest, &route));
        }
        let unseen: Vec<_> = shapes.unseen().filter(|path| !may_lack(path)).collect();
        unseen.is_empty().then_some(()).ok_or(format!("no response has {unseen:#?}"))
    });
}
