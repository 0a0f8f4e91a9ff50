//! What a build overwrites can be put back. The tests of flockctl cover the upgrades of states.

use std::collections::BTreeMap;

use flock_actix::state::{OldState, StoredMap, Versioned, versioned};
use flock_actix::{Bird, Flock, Hatch, Stored, species};
use flock_browser::{JSON, fetch};
use harness::PATIENCE;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::site::Site;
use crate::wallets::*;

const TOKEN: &str = "a-token-of-sixteen-bytes-or-more";

/// Its HTTP server has a thread and a socket, so these tests run in real time.
pub(crate) async fn nest<B: Bird>(site: &Site) -> Flock {
    site.builder().species::<B>().http("127.0.0.1:0").http_token(TOKEN).local().await.unwrap()
}

pub(crate) fn api(nest: &Flock, route: &str, body: &str) -> Value {
    let url = format!("http://{}/api/{route}", nest.http_address().unwrap());
    let (status, text) = fetch(&url, &[JSON, ("authorization", &format!("Bearer {TOKEN}"))], body);
    assert_eq!(status, 200, "{text}");
    serde_json::from_str(&text).unwrap()
}

pub(crate) fn copies(nest: &Flock) -> Vec<Value> {
    api(nest, "copies?name=wallet-1", "")["copies"].as_array().unwrap().clone()
}

pub(crate) fn restore(nest: &Flock, copy: &Value) {
    let body = json!({ "name": "wallet-1", "copy": copy["id"], "apply": true });
    api(nest, "restore", &body.to_string());
}

/// Wallet 1 has 5000 in its state, 300 in the pot `rent`, and 20 in the pot `tips`.
async fn fill(site: &Site) {
    let nest = site.nest::<first::Wallet>().await;
    call!(nest, first[1].add(first::sum(5000))).unwrap();
    call!(nest, first[1].fill("rent".into(), 300)).unwrap();
    call!(nest, first[1].fill("tips".into(), 20)).unwrap();
    nest.leave().await.unwrap();
}

on!(sqlite, postgres: a_dropped_field_is_kept_by_the_commit_that_overwrites_it);
async fn a_dropped_field_is_kept_by_the_commit_that_overwrites_it(site: &Site) {
    fill(site).await;
    let lossy = nest::<lenient::Wallet>(site).await;
    assert_eq!(call!(lossy, lenient[1].amount()), Ok(0));
    assert_eq!(copies(&lossy).len(), 0);
    call!(lossy, lenient[1].add_one()).unwrap();
    call!(lossy, lenient[1].fill("rent".into(), 1)).unwrap();
    call!(lossy, lenient[1].fill("rent".into(), 2)).unwrap();
    lossy.leave().await.unwrap();

    let nest = nest::<first::Wallet>(site).await;
    let [copy] = &copies(&nest)[..] else { panic!("{:?}", copies(&nest)) };
    assert_eq!(
        copy["entries"],
        json!([{ "map": "pots", "key": "rent", "value": { "cents": 300 } }])
    );
    restore(&nest, copy);
    assert_eq!(call!(nest, first[1].amount()), Ok(5320));
    nest.leave().await.unwrap();
}

#[actix::test]
async fn a_field_that_is_dropped_on_purpose_is_kept_too() {
    let site = Site::memory().unwrap();
    let old = site.nest::<wider::Wallet>().await;
    call!(old, wider[1].add_one()).unwrap();
    old.leave().await.unwrap();
    let nest = nest::<narrowed::Wallet>(&site).await;
    call!(nest, narrowed[1].add_one()).unwrap();
    assert_eq!(copies(&nest)[0]["state"], json!({ "cents": 1, "bonus": 0 }));
}

/// Its upgrade loses the cents.
#[derive(Default, Serialize, Deserialize)]
struct Euros {
    euros: u64,
}

#[versioned]
impl Versioned for Euros {
    const VERSION: u32 = 2;

    fn upgrade(old: OldState) -> anyhow::Result<Self> {
        Ok(Self { euros: old.decode::<BTreeMap<String, u64>>()?["cents"] / 100 })
    }
}

#[derive(Hatch)]
struct InEuros {
    _state: Stored<first::Sum>,
    #[hatch(map = "pots")]
    pots: StoredMap<String, Euros>,
}

#[species("wallet", id = u32)]
impl InEuros {
    fn sweep(&mut self) {
        self.pots.remove(&"tips".to_owned());
        self.pots.get_mut(&"rent".to_owned()).unwrap().euros += 1;
    }
}

#[actix::test]
async fn an_upgraded_entry_is_kept_when_it_is_changed_or_removed() {
    let site = Site::memory().unwrap();
    fill(&site).await;
    let canary = site.nest::<InEuros>().await;
    canary.by_id::<InEuros>(1).unwrap().sweep().deadline(PATIENCE).await.unwrap();
    canary.leave().await.unwrap();

    let nest = nest::<first::Wallet>(&site).await;
    restore(&nest, &copies(&nest)[0]);
    assert_eq!(call!(nest, first[1].amount()), Ok(5320));
}
