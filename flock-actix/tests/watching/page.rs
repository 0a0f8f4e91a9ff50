//! The live page in a browser. The test writes screenshots to `target/tmp/screenshots`.

use std::time::{Duration, Instant};

use flock_actix::Flock;
use flock_actix::feeds::{Topic, TopicEvent};
use flock_actix::testing::TestFlock;
use flock_browser::Browser;
use serde_json::json;

use crate::birds::{Plan, Room};
use crate::client::{TOKEN, is_installed, poll, url};
use crate::common::{Add, Boom, Counter, counter, owner, seed};
use crate::fixtures::{Troubled, flock_with, ground, start_browser, watched};
use crate::shop::{Cart, Put, Ship, Vault, shop};

pub(crate) const DESKTOP: (u32, u32) = (1280, 920);
pub(crate) const PHONE: (u32, u32) = (390, 660);
pub(crate) const HOSTILE: &str = "<img src=x onerror=alert(1)>";

#[tokio::test]
async fn an_operator_follows_the_flock_in_a_browser() {
    if !is_installed("chromedriver") {
        return;
    }
    let (browser, mut flock) = (start_browser("operator"), flock_with(3, 1000).await);
    flock.nests().for_each(call_steadily);
    browser.emulate(DESKTOP, "light");
    visit(&browser, flock.nest(0));
    shows_the_shares(&browser, &flock).await;
    let sizes = "performance.getEntries().filter(it => !it.name.includes('/api/'))";
    let bytes = browser
        .evaluate(&format!("{sizes}.reduce((sum, it) => sum + (it.decodedBodySize ?? 0), 0)"));
    println!("the page weighs {bytes} bytes");
    assert!((50_000..=150_000).contains(&bytes.as_u64().unwrap()));
    finds_a_bird_by_keyboard(&browser, flock.nest(0)).await;
    shows_a_death_and_a_join(&browser, &mut flock).await;
    shows_names_as_text(&browser, flock.nest(0)).await;
    pauses_and_filters_events(&browser, flock.nest(0)).await;
    assert_eq!(browser.post("se/log", &json!({ "type": "browser" })), json!([]));

    visit(&browser, flock.nest(1));
    flock.partition(&[1], &[0, 3]);
    browser.wait_for("#banners", "this nest is cut off from nest-0, nest-2");
    browser.wait_for("#banners", "this nest is alone");
    browser.wait_for("#totals", "1,000");
    browser.screenshot("cut");
    flock.kill(1).await;
    browser.wait_for("#connection", "no connection");
}

#[tokio::test]
async fn the_page_shows_sleeping_birds_and_birds_without_an_eligible_nest() {
    if !is_installed("chromedriver") {
        return;
    }
    let sleepy = |nest| watched(nest).idle_after::<Counter>(Duration::from_millis(50));
    let (browser, flock) = (start_browser("sleepers"), TestFlock::with(1, sleepy).await);
    let nest = flock.nest(0);
    let gpu = sleepy(Flock::builder("test")).label("gpu").seeds([seed(nest)]).join().await.unwrap();
    poll(|| gpu.health(), |health| health.ready);
    gpu.start::<Troubled>("render", ()).on("gpu").await.unwrap();
    gpu.leave().await.unwrap();
    nest.start::<Counter>("dozer", 0).await.unwrap();

    browser.emulate(DESKTOP, "light");
    visit(&browser, nest);
    browser.wait_for("#banners", "no nest is eligible for 1 bird");
    browser.wait_for("#totals", "Idle ends");
    browser.screenshot("unplaced");
    for (state, bird) in [("asleep", "dozer"), ("unplaced", "render")] {
        browser.click("nav [href='#overview']");
        browser.click(&format!("#totals a[href*={state}]"));
        browser.wait_for("#found", bird);
    }
    let metrics = nest.metrics().await;
    assert!(metrics.contains("flock_idle_ends_total 1\n"), "{metrics}");
    assert!(metrics.contains(r#"state="asleep"} 1"#), "{metrics}");
}

#[derive(serde::Serialize, serde::Deserialize)]
struct News;

impl TopicEvent for News {
    const PREFIX: &str = "news/";
}

#[tokio::test]
async fn the_page_shows_the_followers_on_each_nest_and_of_each_bird() {
    if !is_installed("chromedriver") {
        return;
    }
    let flock = TestFlock::with(2, |nest| watched(nest).species::<Topic<News>>()).await;
    let (browser, mut followers) = (start_browser("followers"), Vec::new());
    for nest in [[0; 321].as_slice(), &[1; 456]].concat() {
        followers.push(flock.nest(nest).topic::<News>("sport").unwrap().subscribe().await.unwrap());
    }
    browser.emulate(DESKTOP, "light");
    visit(&browser, flock.nest(0));
    browser.wait_for("#totals", "777");
    browser.wait_for("#nests", "Followers");
    browser.wait_for("#nests", "456");
    browser.screenshot("followers");
    browser.evaluate("location.hash = 'bird?name=news/sport'");
    browser.wait_for("#bird-view", "Followers");
    browser.wait_for("#bird-view", "777");
}

#[tokio::test]
async fn stop_names_the_reminders_that_it_deletes() {
    if !is_installed("chromedriver") {
        return;
    }
    let flock = TestFlock::with(1, |nest| watched(nest).species::<Room>()).await;
    let (browser, nest) = (start_browser("reminders"), flock.nest(0));
    nest.by_id::<Room>(1).unwrap().send(Plan(HOSTILE.into())).await.unwrap();
    browser.emulate(DESKTOP, "light");
    visit(&browser, nest);
    browser.evaluate("location.hash = 'bird?name=room-1'");
    browser.wait_for("#bird-view", HOSTILE);
    browser.click("[aria-label^=Stop]");
    let question = browser.question();
    assert!(question.contains(&format!("reminders are deleted: {HOSTILE}")), "{question}");
    assert!(question.contains("stays in the store"), "{question}");
    browser.post("alert/accept", &json!({}));
    browser.wait_for("#notice", &format!("done; deleted reminders: {HOSTILE}"));
    browser.screenshot("stopped");
}

#[tokio::test]
async fn an_operator_finds_the_message_that_fails_and_reads_the_state_of_its_bird() {
    if !is_installed("chromedriver") {
        return;
    }
    let flock = TestFlock::with(3, |nest| shop(nest).species::<Vault>()).await;
    let (browser, nest) = (start_browser("application"), flock.nest(0));
    browser.emulate(DESKTOP, "light");
    visit(&browser, nest);
    let carts: Vec<_> = (1..=50).map(|id| nest.by_id::<Cart>(id).unwrap()).collect();
    let cart = nest.by_id::<Cart>(0).unwrap();
    nest.arbiters()[0].spawn(async move {
        for cart in carts.iter().cycle() {
            let _ = cart.send(Put("eggs".into())).await;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    for item in ["milk", HOSTILE] {
        cart.send(Put(item.into())).await.unwrap();
    }
    cart.send(Ship(0)).await.unwrap();
    for _ in 0..2 {
        cart.send(Boom).await.unwrap_err();
    }
    browser.wait_for("#species .message", "crashed");
    browser.wait_for("#species", "1 grounded");
    browser.wait_for("#nests", "2.7.1");
    browser.wait_for("#nests", "MiB");
    browser.wait_for("#store", "works");
    let looks =
        [("phone", (390, 1400), "light"), ("dark", DESKTOP, "dark"), ("light", DESKTOP, "light")];
    let look = |view: &str| {
        for (name, size, scheme) in looks {
            browser.emulate(size, scheme);
            let fits = || browser.evaluate("document.documentElement.scrollWidth <= innerWidth");
            poll(fits, |fits| *fits == true);
            browser.screenshot(&format!("{view}-{name}"));
        }
    };
    look("application");
    browser.click("#species a[href*=grounded]");
    browser.click("#found td a");
    browser.wait_for("#bird-view", "(handling Boom, at ");
    browser.wait_for("#bird-view pre", &format!(r#""last": "{HOSTILE}""#));
    browser.wait_for("#bird-view", r#""milk""#);
    browser.wait_for("#bird-view", "Outbox: 1 on the way");
    look("state");
    assert_eq!(browser.post("se/log", &json!({ "type": "browser" })), json!([]));
}

pub(crate) fn visit(browser: &Browser, nest: &Flock) {
    let address = url(nest, "/").replace("//", &format!("//operator:{TOKEN}@"));
    browser.post("url", &json!({ "url": address }));
    browser.wait_for("#source", nest.name());
}

/// Clicks the button whose label begins with these words, and confirms the question.
pub(crate) fn act(browser: &Browser, label: &str) {
    browser.click(&format!("[aria-label^='{label}']"));
    browser.post("alert/accept", &json!({}));
}

/// Keeps calling birds until the nest shuts down. Some birds get more calls than others.
fn call_steadily(nest: &Flock) {
    let birds: Vec<_> =
        (1..=40).map(|n| counter(nest, &format!("user-{:04}", 1 + 900 / (n * n)))).collect();
    nest.arbiters()[0].spawn(async move {
        for bird in birds.iter().cycle() {
            let _ = bird.send(Add(1)).await;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
}

async fn shows_the_shares(browser: &Browser, flock: &TestFlock) {
    for (row, nest) in (1..).zip(flock.nest(0).nests().await) {
        let cell = || browser.text(&format!("#nests tr:nth-child({row}) [data-label=Birds]"));
        poll(cell, |text| text.lines().next() == Some(&nest.birds.to_string()));
        let dots = format!(
            "document.querySelector('#ring g:nth-child({row}) .dots')?.getAttribute('d').split('M').length - 1"
        );
        poll(|| browser.evaluate(&dots), |dots| *dots == nest.birds);
    }
    browser.wait_for("#totals", "1,000");
    browser.wait_for("#busiest", "user-0001");
}

async fn finds_a_bird_by_keyboard(browser: &Browser, nest: &Flock) {
    browser.press("/004");
    browser.wait_for("#found", "11 birds");
    browser.screenshot("search");
    browser.press("2");
    poll(|| browser.text("#found [role=status]"), |count| count == "1 bird");
    browser.press("\t\t\t\t\n");
    browser.wait_for("#bird-view", "user-0042");
    browser.wait_for("#bird-view", &owner(nest, "user-0042").await.unwrap());
    browser.click("nav [href='#overview']");
}

async fn shows_a_death_and_a_join(browser: &Browser, flock: &mut TestFlock) {
    let killed = Instant::now();
    flock.kill(2).await;
    browser.wait_for("#nests .down", "nest-2");
    shows_the_shares(browser, flock).await;
    println!("the page showed the dead nest and the new shares after {:?}", killed.elapsed());
    let colour = "getComputedStyle(document.querySelector('#nests .down .state')).color";
    assert_eq!(browser.evaluate(colour), "rgb(179, 38, 30)");
    browser.wait_for("#latest", "nest-2 is down");
    browser.wait_for("#nests .down", "stale");
    browser.wait_for("#banners", "nest-2: this nest is down");
    browser.screenshot("killed");
    let back = flock.start_nest("nest-2").await;
    call_steadily(flock.nest(back));
    flock.agree().await;
    shows_the_shares(browser, flock).await;
    poll(|| browser.text("#banners"), String::is_empty);
    // Lets the charts fill for the screenshots.
    poll(|| browser.evaluate("performance.now()").as_f64(), |ms| *ms > Some(15_000.0));
    for (name, size, scheme) in
        [("phone", (390, 1200), "light"), ("dark", DESKTOP, "dark"), ("overview", DESKTOP, "light")]
    {
        browser.evaluate("void (window.oldChart = document.querySelector('.uplot'))");
        browser.emulate(size, scheme);
        poll(|| browser.evaluate("oldChart.isConnected"), |is_old| *is_old == false);
        browser.screenshot(name);
    }
}

async fn shows_names_as_text(browser: &Browser, nest: &Flock) {
    let bird = nest.start::<Counter>(HOSTILE, 0).await.unwrap();
    let is_busy = || {
        (0..100).for_each(|_| bird.do_send(Add(1)));
        browser.text("#busiest")
    };
    poll(is_busy, |text| text.contains(HOSTILE));
    ground(nest, HOSTILE).await;
    browser.wait_for("#latest", &format!("{HOSTILE} is grounded"));
    browser.click("#totals a");
    browser.wait_for("#found", HOSTILE);
    browser.click("#found td a");
    browser.wait_for("#bird-view h2", HOSTILE);
    browser.wait_for("#bird-view", "its revival");
    browser.wait_for("#banners", "grounded 1 bird");
    browser.screenshot("bird");
    act(browser, "Revive");
    browser.wait_for("#notice", &format!("Revive {HOSTILE}: done"));
    browser.wait_for("#bird-view .state", "running");
}

async fn pauses_and_filters_events(browser: &Browser, nest: &Flock) {
    browser.click("nav [href='#events']");
    browser.wait_for("#event-list", &format!("operator at 127.0.0.1 asked to revive {HOSTILE}"));
    browser.screenshot("events");
    browser.press("\t\tended:\t\t\n");
    browser.wait_for("#pause", "Resume");
    nest.stop(HOSTILE).await.unwrap();
    let received = "document.querySelector('#latest').textContent.includes('ended:')";
    poll(|| browser.evaluate(received), |received| *received == true);
    assert_eq!(browser.text("#event-list"), "No events.");
    browser.press("\n");
    browser.wait_for("#event-list", &format!("{HOSTILE} ended:"));
}
