//! A provider refuses all requests, in the health, the metrics, the API and the page.

use std::time::Duration;

use flock_actix::Flock;
use flock_actix::testing::{MemoryStore, TestClock, TestFlock};
use serde_json::{Value, json};

use crate::client::{api, fetch, is_installed, poll, url};
use crate::fixtures::{start_browser, watched};
use crate::mails::{Mail, Reader, send};
use crate::page::{DESKTOP, HOSTILE, visit};

fn problems(nest: &Flock) -> String {
    nest.health().problems.iter().map(ToString::to_string).collect()
}

async fn lone_nest(store: &MemoryStore, clock: &TestClock) -> Flock {
    let nest = watched(Flock::builder("news")).store(store.clone()).clock(clock);
    nest.species::<Reader>().local().await.unwrap()
}

#[track_caller]
fn await_counts(nest: &Flock, counts: [u32; 3]) {
    let read = || api(nest, "jobs")["types"][0].clone();
    poll(read, |figures| {
        json!([figures["put_off"], figures["retrying"], figures["given_up"]]) == json!(counts)
    });
}

#[tokio::test]
async fn jobs_that_all_give_up_are_a_problem_from_the_third_until_one_succeeds() {
    let clock = TestClock::default();
    let nest = lone_nest(&MemoryStore::new(), &clock).await;
    send(&nest, 0..2, Mail::Refused("401".into())).await;
    await_counts(&nest, [0, 0, 2]);
    clock.set_ahead(Duration::from_secs(60));
    assert_eq!(problems(&nest), "");

    send(&nest, 2..3, Mail::Refused("401 for ada".into())).await;
    let text =
        poll(|| problems(&nest), |text| text.contains("jobs of the type Mail don't succeed"));
    assert!(text.contains("3 attempts") && text.ends_with("Last error: 401 for ada"), "{text}");
    assert!(nest.metrics().await.contains("flock_job_attempts_without_success{type=\"Mail\"} 3"));
    let (status, public) = fetch(&url(&nest, "/ready"), &[], "");
    assert!(status == 200 && public.contains("Mail") && !public.contains("ada"), "{public}");

    send(&nest, 3..4, Mail::Accepted).await;
    poll(|| problems(&nest), String::is_empty);
    assert!(nest.metrics().await.contains("flock_job_attempts_without_success{type=\"Mail\"} 0"));
}

#[tokio::test]
async fn a_type_without_further_attempts_stops_being_a_problem_until_its_next_failure() {
    let clock = TestClock::default();
    let nest = lone_nest(&MemoryStore::new(), &clock).await;
    send(&nest, 0..3, Mail::Refused("401".into())).await;
    poll(|| problems(&nest), |text| text.contains("3 attempts"));
    clock.set_ahead(Duration::from_mins(11));
    poll(|| problems(&nest), String::is_empty);
    send(&nest, 3..4, Mail::Refused("401".into())).await;
    poll(|| problems(&nest), |text| text.contains("4 attempts"));
}

#[tokio::test]
async fn jobs_that_are_put_off_are_a_problem_while_they_pause_and_are_counted_asleep() {
    let store = MemoryStore::new();
    let clock = TestClock::default();
    let nest = lone_nest(&store, &clock).await;
    send(&nest, 0..5, Mail::Throttled("429".into())).await;
    poll(|| problems(&nest), |text| text.contains("5 attempts"));
    clock.set_ahead(Duration::from_mins(50));
    assert!(problems(&nest).ends_with("Last error: 429"));
    nest.leave().await.unwrap();

    let nest = lone_nest(&store, &clock).await;
    await_counts(&nest, [5, 0, 0]);
    assert_eq!(nest.count().await, 0);
    assert_eq!(api(&nest, "failing")["work"], json!([]));
    clock.set_ahead(Duration::from_hours(2));
    poll(|| problems(&nest), |text| text.contains("5 attempts"));
}

#[tokio::test]
async fn an_outage_on_three_nests_has_one_banner_with_the_sums() {
    let flock = TestFlock::with(3, |nest| watched(nest).species::<Reader>()).await;
    let nest = flock.nest(0);
    let error = format!("`quota` Last error: {HOSTILE}");
    send(nest, 0..40, Mail::Throttled(error.clone())).await;
    send(nest, 40..60, Mail::Failed(error.clone())).await;
    send(nest, 60..67, Mail::Refused(error.clone())).await;
    let has_sums = |figures: &Value| {
        let causes = figures["causes"].to_string();
        causes.contains("107 attempts") && causes.contains("work keeps failing in 20 birds")
    };
    let cluster = poll(|| api(nest, "cluster"), has_sums);
    let [cause] = &cluster["causes"].as_array().unwrap()[..] else { panic!("{cluster}") };
    assert_eq!(cause["nests"], json!(["nest-0", "nest-1", "nest-2"]));
    assert_eq!([&cause["kind"], &cause["error"]], ["jobs_fail", &*error]);
    await_counts(nest, [40, 20, 7]);

    if !is_installed("chromedriver") {
        return;
    }
    let browser = start_browser("refusals");
    browser.emulate(DESKTOP, "light");
    visit(&browser, nest);
    browser.click("a[href='#jobs']");
    browser.wait_for("#banners", "nest-0, nest-1, nest-2: jobs of the type Mail don't succeed");
    browser.wait_for("#banners", &format!("Last error: {error}"));
    assert_eq!(browser.text("#banners").matches("nest-0").count(), 1);
    browser.wait_for("#jobs-view", "0\t0\t40\t20\t7");
    browser.screenshot("jobs");
    browser.emulate((390, 844), "dark");
    browser.screenshot("jobs-phone");
}
