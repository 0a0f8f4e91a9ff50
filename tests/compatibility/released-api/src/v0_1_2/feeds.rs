//! Feeds, presence and topics.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use actix::{Message, Recipient};
use flock_actix::{
    Bird, BirdRef, ById, CallError, Chirp, Feed, Flock, Follow, FollowError, FollowRequest,
    Following, Forwarding, NameError, PresenceChange, PublishError, Publishes, Topic, TopicEvent,
};
use futures_core::{FusedStream, Stream};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::birds::{Account, Amounts, Vault};
use crate::{gives, is};

impl Publishes for Account {
    type Event = u64;
    type Presence = u8;
}

impl Publishes for Vault {
    type Event = ();
    type Presence = ();
    const MAX_FOLLOWERS: usize = 10;
}

#[derive(Debug, Serialize, Deserialize)]
struct News;

impl TopicEvent for News {
    const PREFIX: &str = "news/";
}

type Item = Follow<Vec<u64>, u64, u8>;
type Items = Following<Vec<u64>, u64, u8>;

implement!(Item, Follow<(), ()>, PresenceChange<u8> => Clone, Debug, Eq, Serialize, Message<Result = ()>, Send, Sync);
implement!(PresenceChange<u8> => DeserializeOwned);
implement!(Items => Stream<Item = Item>, FusedStream);
implement!(Items, Following<(), ()>, Forwarding, FollowRequest<Account, Amounts> => Debug, Send, Unpin);
implement!(Feed<Account> => Debug, Unpin);
implement!(Topic<News> => Debug, Bird, ById, Publishes<Event = News>);

fn publish(feed: &Feed<Account>, to: Recipient<PresenceChange<u8>>) {
    let _: fn(&Feed<Account>, &u64) = Feed::publish;
    let _: Result<(), PublishError> = feed.try_publish(&1);
    let _: (usize, BTreeMap<String, u8>) = (feed.followers(), feed.present());
    feed.report_presence(to);
}

fn follow(account: &BirdRef<Account>, to: Recipient<Item>, mut items: Items) -> Forwarding {
    let request: FollowRequest<Account, Amounts> = account.follow(Amounts).present_as("ada", 1);
    gives::<Result<Items, FollowError>>(request.into_future());
    gives::<Option<Item>>(items.next());
    account.follow(Amounts).forward_to(to)
}

/// Users match this enum without a wildcard.
fn read(item: Item, all: &mut BTreeMap<String, u8>) {
    match item {
        Follow::Start { snapshot, present } => drop((snapshot, present)),
        Follow::Event(event) => drop(is::<Arc<u64>>(event)),
        Follow::Presence(change) => change.apply_to(all),
        Follow::End(why) => drop(is::<FollowError>(why)),
    }
}

fn topic(flock: &Flock) -> Result<FollowRequest<Topic<News>, Chirp>, NameError> {
    let topic: BirdRef<Topic<News>> = flock.topic::<News>("sport")?;
    gives::<Result<(), CallError>>(topic.publish(News));
    Ok(topic.subscribe())
}

/// Users send these to browsers.
#[test]
fn the_items_of_a_feed_have_their_released_json() {
    let present = BTreeMap::from([("ada".to_owned(), 1)]);
    let change = PresenceChange { joined: present.clone(), left: BTreeSet::from(["bob".into()]) };
    let items: [Item; 3] = [
        Follow::Start { snapshot: vec![7], present: Arc::new(present) },
        Follow::Event(Arc::new(8)),
        Follow::Presence(Arc::new(change)),
    ];
    let released = json!([
        { "start": { "snapshot": [7], "present": { "ada": 1 } } },
        { "event": 8 },
        { "presence": { "joined": { "ada": 1 }, "left": ["bob"] } },
    ]);
    assert_eq!(json!(items), released);
    assert!(json!(Item::End(FollowError::Stopped))["end"].is_string());
}
