//! Publishing and subscribing by name.

use flock_actix::calls::CallError;
use flock_actix::feeds::{Follow, FollowError, Topic, TopicEvent};
use flock_actix::testing::TestFlock;
use serde::{Deserialize, Serialize};

use crate::bench::soon;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct News(String);

impl TopicEvent for News {
    const PREFIX: &str = "news/";
}

/// Stands for `News` in another build.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Score(u64);

impl TopicEvent for Score {
    const PREFIX: &str = "news/";
}

#[simulated::test]
async fn subscribers_get_the_events_of_their_topic_only() {
    let flock = TestFlock::with(2, |nest| nest.species::<Topic<News>>()).await;
    let topic = |nest, name| flock.nest(nest).topic::<News>(name).unwrap();
    let subscribers =
        [soon(topic(0, "sport").subscribe()).await, soon(topic(1, "sport").subscribe()).await];
    topic(0, "weather").publish(News("rain".into())).await.unwrap();
    let refused = topic(0, "sport").publish(News("x".repeat(1 << 20))).await;
    assert!(matches!(refused, Err(CallError::NotEncodable(why)) if why.contains("split it")));
    topic(1, "sport").publish(News("2:1".into())).await.unwrap();
    for mut sport in subscribers.map(Result::unwrap) {
        let items = [soon(sport.next()).await, soon(sport.next()).await];
        let json = r#"[{"start":{"snapshot":null,"present":{}}},{"event":"2:1"}]"#;
        assert_eq!(serde_json::to_string(&items).unwrap(), json);
    }
}

#[simulated::test]
async fn an_event_of_another_type_ends_only_the_subscriber_that_cannot_read_it() {
    let flock = TestFlock::with(1, |nest| nest.species::<Topic<News>>()).await;
    let news = flock.nest(0).topic::<News>("sport").unwrap();
    let mut wrong = soon(flock.nest(0).topic::<Score>("sport").unwrap().subscribe()).await.unwrap();
    let mut right = soon(news.subscribe()).await.unwrap();
    news.publish(News("2:1".into())).await.unwrap();
    let _ = (wrong.next().await, right.next().await);
    let end = soon(wrong.next()).await;
    assert!(matches!(end, Some(Follow::End(FollowError::Call(CallError::NotDecodable(_))))));
    assert_eq!(soon(right.next()).await, Some(Follow::Event(News("2:1".into()).into())));
}

#[simulated::test]
async fn a_topic_whose_species_no_nest_has_says_so() {
    let flock = TestFlock::new(1).await;
    let refused = soon(flock.nest(0).topic::<News>("sport").unwrap().subscribe()).await;
    assert_eq!(refused.unwrap_err(), CallError::NoEligibleNest.into());
}
