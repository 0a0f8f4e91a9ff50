//! Commands that reach other birds, and errors that come through `anyhow`.

use std::time::Duration;

use anyhow::{Context as _, anyhow};
use flock_actix::calls::CallError;
use flock_actix::requests::RequestError;
use flock_actix::testing::TestFlock;
use flock_actix::web::{Command, HttpError};
use serde_json::json;

use crate::bench::{Bench, open};
use crate::client::{ack, event, start};
use crate::desk::{Desk, DeskCalls as _, socket};
use crate::guide::purchase::{Wallet, buy_title};
use crate::guide::room::{Enter, Room};

#[simulated::test]
async fn a_transaction_in_a_command_takes_effect_once_and_is_acknowledged_after_its_event() {
    let flock = TestFlock::with(2, |nest| nest.species::<Room>().species::<Wallet>()).await;
    let follower = flock.nest(1).by_id::<Room>(7).unwrap().follow(Enter { user: "ada".into() });
    let mut ada = open(follower.socket("ada").commands(buy_title)).await;
    ada.hello().await;
    ada.command("a", json!("a")).await;
    ada.gets(&[json!({ "start": "" }), event("a"), ack("a", ())]).await;
    ada.command("a", json!("a")).await;
    ada.gets(&[ack("a", ())]).await;
    ada.command("b", json!("b")).await;
    ada.gets(&[event("b"), ack("b", ())]).await;
    ada.command("c", json!("c")).await;
    assert_eq!(ada.next().await["ack"]["error"]["status"], 402);
}

#[simulated::test]
async fn a_command_in_doubt_is_repeated_although_anyhow_wraps_its_error() {
    let bench = Bench::new(1).await;
    let add = async |command: Command<Desk, String>| {
        Ok(command.bird.add(command.body).once(command.key).await.context("no purchase")?)
    };
    let mut ada = open(socket(&bench.desk(0), "ada").commands(add)).await;
    ada.hello().await;
    ada.gets(&[start(&[])]).await;
    bench.flock.store().set_away(true);
    ada.command(1, json!("tea")).await;
    ada.gets_nothing_for(Duration::from_secs(40)).await;
    bench.flock.store().set_away(false);
    while ada.next().await != ack(1, 1) {}
}

#[test]
fn an_error_keeps_its_status_within_anyhow_and_its_context_stays_hidden() {
    #[derive(Debug, thiserror::Error)]
    #[error("a secret")]
    struct Own(#[source] CallError);

    for (error, status) in [
        (anyhow!(CallError::TimedOut), 504),
        (anyhow!(CallError::KeyReused).context("a secret"), 422),
        (anyhow!(Own(CallError::Overloaded)).context("a secret"), 503),
        (anyhow!("a secret").context(CallError::Busy), 503),
        (anyhow!(RequestError::NoSuchBird), 404),
        (anyhow!(HttpError::new(402, "declined")).context("a secret"), 402),
    ] {
        let error = HttpError::from(error);
        assert!(error.status() == status && !error.to_string().contains("secret"), "{error:?}");
    }
}
