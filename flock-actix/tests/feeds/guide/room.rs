//! The room of `docs/durable/feeds.md`, which refuses those who aren't its members.

use std::collections::BTreeSet;

use actix_web::web::{Data, Path};
use actix_web::{App, get, test as http};
use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use flock_actix::web::{HttpError, HttpResult, Sse};

use crate::bench::soon;

#[derive(Hatch)]
pub struct Room {
    members: Stored<BTreeSet<String>>,
    feed: Feed<Self>,
}

impl Publishes for Room {
    type Event = String;
    type Presence = ();
}

#[species("room", id = u64)]
impl Room {
    #[message(type = Enter)]
    pub fn enter(&self, user: String) -> Result<BTreeSet<String>, String> {
        let members = self.members.read();
        if members.contains(&user) { Ok(members.clone()) } else { Err("members only".into()) }
    }

    pub fn add(&mut self, user: String) {
        self.members.write().insert(user);
    }

    pub fn remove(&mut self, user: String) {
        self.members.write().remove(&user);
        self.feed.recheck_followers(); // runs `enter` again for each of them
    }

    pub fn say(&self, text: String) {
        self.feed.publish(&text);
    }
}

#[get("/rooms/{id}/live/{user}")]
pub async fn live(flock: Data<Flock>, path: Path<(u64, String)>) -> HttpResult<Sse> {
    let (id, user) = path.into_inner(); // a real service takes the user from its session
    let request = flock.by_id::<Room>(id)?.follow(Enter { user: user.clone() });
    let room = request.present_as(&user, ()).while_ok().await?;
    Ok(room.map_err(|why| HttpError::new(403, why))?.sse())
}

#[simulated::test]
async fn the_stream_of_a_removed_member_ends_and_cannot_be_opened_again() {
    let nests = TestFlock::with(2, |nest| nest.species::<Room>()).await;
    // The room runs on one of the two.
    let id = 7;
    for nest in nests.nests() {
        let room = nest.by_id::<Room>(id).unwrap();
        let app =
            http::init_service(App::new().app_data(Data::new(nest.clone())).service(live)).await;
        let request = || http::TestRequest::with_uri(&format!("/rooms/{id}/live/bob")).to_request();
        room.add("bob".into()).await.unwrap();
        let stream = http::call_service(&app, request()).await;
        room.say("hello".into()).await.unwrap();
        room.remove("bob".into()).await.unwrap();
        room.say("secret".into()).await.unwrap();
        let stream = soon(http::read_body(stream)).await;
        let items =
            str::from_utf8(&stream).unwrap().lines().filter_map(|line| line.strip_prefix("data: "));
        let expected = [
            r#"{"start":{"snapshot":["bob"],"present":{}}}"#,
            r#"{"event":"hello"}"#,
            r#"{"end":"the bird has refused the subscriber"}"#,
        ];
        assert_eq!(items.filter(|item| !item.contains("presence")).collect::<Vec<_>>(), expected);
        assert_eq!(http::call_service(&app, request()).await.status(), 403);
    }
}
