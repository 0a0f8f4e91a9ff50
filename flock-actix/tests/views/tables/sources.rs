//! Species that hide their state, hatch by hand, or have unusual ids.

use std::net::Ipv4Addr;

use flock_actix::Hatching;
use flock_actix::prelude::*;
use flock_actix::views::Table;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::site::Site;
use crate::tables::{as_json, nest};

/// More visible than its species.
#[derive(Default, Serialize, Deserialize, Table)]
#[table("hosts", of = Host, only(logins), order_by())]
#[table("gates", of = Gate, row = Gates, stored = Stored<Self>)]
pub(crate) struct Account {
    logins: u32,
    password: String,
}

#[derive(Hatch)]
struct Host(Stored<Account>);

#[species("host", id = Ipv4Addr)]
impl Host {
    const SHOWS_STATE: bool = false;

    fn log_in(&mut self) {
        *self.0.write() = Account { logins: 1, password: "secret".into() };
    }
}

struct Gate(Stored<Account>);

#[species("gate")]
impl Gate {
    async fn hatch((): (), bird: &Hatching) -> anyhow::Result<Self> {
        bird.state().map(Self)
    }

    fn pass(&mut self) {
        self.0.write().logins += 1;
    }
}

on!(sqlite, postgres: a_hidden_state_shows_only_the_named_fields_and_an_unknown_id_is_text);
async fn a_hidden_state_shows_only_the_named_fields_and_an_unknown_id_is_text(site: &Site) {
    let nest = nest::<Host>(site).await;
    nest.by_id::<Host>(Ipv4Addr::LOCALHOST).unwrap().log_in().await.unwrap();
    assert_eq!(as_json::<AccountRow>(&nest).await, json!([{"id": "127.0.0.1", "logins": 1}]));
    let row = site.sql("SELECT * FROM shop_hosts WHERE id = '127.0.0.1'");
    assert_eq!(row.unwrap(), "host-127.0.0.1|127.0.0.1|1");
    assert_eq!(site.sql("SELECT name FROM flock_view_status").unwrap(), "hosts");
}

on!(memory: a_bird_without_an_id_has_its_name_in_that_column);
async fn a_bird_without_an_id_has_its_name_in_that_column(site: &Site) {
    let nest = nest::<Gate>(site).await;
    nest.start::<Gate>("north", ()).await.unwrap().pass().await.unwrap();
    assert_eq!(
        as_json::<Gates>(&nest).await,
        json!([{"id": "north", "logins": 1, "password": ""}])
    );
}

#[derive(Serialize, Deserialize, Table)]
#[table("sessions", of = Member, map, only(device), order_by(device))]
struct Session {
    device: Option<String>,
}

#[derive(Hatch)]
struct Member(StoredMap<String, Session>);

#[species("member", id = u32)]
impl Member {
    const SHOWS_STATE: bool = false;

    fn open(&mut self, token: String, device: Option<String>) {
        self.0.insert(token, Session { device });
    }
}

on!(memory: a_hidden_map_does_not_show_its_keys);
async fn a_hidden_map_does_not_show_its_keys(site: &Site) {
    let nest = nest::<Member>(site).await;
    let member = nest.by_id::<Member>(1).unwrap();
    for (token, device) in [("a", Some("phone")), ("b", Some("phone")), ("c", None)] {
        member.open(token.into(), device.map(String::from)).await.unwrap();
    }
    let phones = nest.view::<SessionRow>().key("phone").all().await.unwrap();
    assert_eq!(json!(phones), json!([{"id": 1, "device": "phone"}, {"id": 1, "device": "phone"}]));
}
