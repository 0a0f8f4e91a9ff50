//! The live page while an operator drains a nest.

use actix::prelude::*;
use flock_actix::birds::Ending;
use flock_actix::testing::TestFlock;
use flock_actix::{Bird, Hatching, bird};
use serde_json::json;
use tokio::sync::Semaphore;

use crate::client::is_installed;
use crate::common::{Add, PATIENCE, owner};
use crate::fixtures::{start_browser, watched};
use crate::page::{DESKTOP, HOSTILE, act, visit};

static MAY_END: Semaphore = Semaphore::const_new(0);

/// A bird whose move lasts until the test gives [`MAY_END`] a permit.
struct Lingerer;

impl Actor for Lingerer {
    type Context = Context<Self>;
}

impl Bird for Lingerer {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }

    fn before_end(&mut self, _: Ending) -> ResponseFuture<anyhow::Result<()>> {
        Box::pin(async { Ok(MAY_END.acquire().await.map(drop)?) })
    }
}

bird!(Lingerer as "lingerer" { Add });

impl Handler<Add> for Lingerer {
    type Result = u64;

    fn handle(&mut self, Add(n): Add, _: &mut Context<Self>) -> u64 {
        n
    }
}

#[tokio::test]
async fn the_page_shows_a_move_for_as_long_as_it_lasts() {
    if !is_installed("chromedriver") {
        return;
    }
    let patient = |nest| watched(nest).species::<Lingerer>().drain_timeout(10 * PATIENCE);
    let flock = TestFlock::with(2, patient).await;
    let nest = flock.nest(0);
    nest.start::<Lingerer>(HOSTILE, ()).await.unwrap().send(Add(1)).await.unwrap();
    let home = owner(nest, HOSTILE).await.unwrap();
    let browser = start_browser("moves");
    browser.emulate(DESKTOP, "light");
    visit(&browser, nest);

    act(&browser, &format!("Drain {home}"));
    browser.wait_for("#moves", HOSTILE);
    browser.screenshot("moving");
    browser.wait_for("#moves", &format!("{home} → nest-"));

    MAY_END.add_permits(1);
    browser.wait_for("#moves", "No bird is moving");
    browser.wait_for("#moves", "Completed: 1 move,");

    act(&browser, &format!("Undrain {home}"));
    browser.wait_for("#moves", "Completed: 2 moves,");
    assert_eq!(browser.post("se/log", &json!({ "type": "browser" })), json!([]));
}
