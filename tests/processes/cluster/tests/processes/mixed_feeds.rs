//! Tests feeds in a flock that has a nest of version 0.1.1, which doesn't know them. `mixed_store` tests
//! them with later releases.

use std::time::Duration;

use actix::prelude::*;
use flock_actix::calls::Chirp;
use flock_actix::feeds::{Follow, FollowError, Publishes, Topic, TopicEvent};
use flock_actix::{Bird, Flock, Hatching, bird};
use flock_tests::{Build, Nests, Release, builder, names};
use serde::{Deserialize, Serialize};

use crate::NEST;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct News(u32);

impl TopicEvent for News {
    const PREFIX: &str = "news/";
}

/// A species of the old nest, which has got a feed in this build.
struct Singer;
bird!(Singer as "singer" {});

impl Actor for Singer {
    type Context = Context<Self>;
}

impl Bird for Singer {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        anyhow::bail!("only the old nest runs this species")
    }
}

impl Publishes for Singer {
    type Event = ();
    type Presence = ();
}

#[tokio::test]
#[ignore = "long: needs version 0.1.1"]
async fn an_old_nest_relays_feeds_and_a_follower_of_its_own_bird_is_told_why_it_is_refused() {
    let mut nests = Nests::of(NEST, 0);
    nests.join_of(Build::Of(Release::V0_1_1), "old", |orders| orders);
    nests.start("old", &names(1));
    let new =
        |name| builder("flock-tests").unwrap().name(name).seeds([nests.nest("old").address()]);
    let host = new("host").species::<Topic<News>>().join().await.unwrap();
    let guest = new("guest").join().await.unwrap();
    let topic = |nest: &Flock| nest.topic::<News>("sport").unwrap();
    let test = async {
        let singer = guest.bird::<Singer>(&names(1)[0]).unwrap();
        assert_eq!(singer.follow(Chirp).await.unwrap_err(), FollowError::OldNest);

        let mut news = topic(&guest).subscribe().await.unwrap();
        assert!(matches!(news.next().await, Some(Follow::Start { .. })));
        host.cut(["guest"]);
        guest.cut(["host"]);
        // A busy machine may find the relay only after the session has ended.
        for n in 0.. {
            topic(&host).publish(News(n)).await.unwrap();
            if news.next().await == Some(Follow::Event(News(n).into())) {
                break;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(60), test).await.expect("it takes too long");
}
