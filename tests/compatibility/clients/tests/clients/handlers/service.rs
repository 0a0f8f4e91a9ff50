//! The service that the manual's page on axum and sqlx shows.

use axum::Router;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use flock_actix::prelude::*;
use flock_actix::views::{ViewRow, view};
use flock_actix::web::{HttpResult, IdempotencyKey, Sse};
use serde::{Deserialize, Serialize};
use sqlx::SqlitePool;

#[derive(Hatch)]
pub(super) struct Post {
    likes: Stored<u32>,
    feed: Feed<Self>,
}

impl Publishes for Post {
    type Event = u32;
    type Presence = ();
}

#[species("post", id = u32)]
impl Post {
    pub(super) fn like(&mut self) -> u32 {
        *self.likes.write() += 1;
        self.feed.publish(&self.likes());
        self.likes()
    }

    #[message(type = Likes)]
    fn likes(&self) -> u32 {
        *self.likes.read()
    }
}

#[derive(ViewRow, Serialize, Deserialize)]
struct Ranking {
    #[key]
    likes: u32,
}

#[view("ranking", of = Post)]
fn ranking(_: u32, &likes: &u32) -> Ranking {
    Ranking { likes }
}

pub(super) async fn app(url: &str) -> anyhow::Result<(Flock, Router)> {
    let nest = Flock::builder("blog").store(url).species::<Post>().view::<Ranking>();
    let flock = nest.join().await?;
    let router = Router::new()
        .route("/posts/{id}/likes", post(like).get(watch).with_state(flock.clone()))
        .route("/likes", get(total).with_state(SqlitePool::connect(url).await?));
    Ok((flock, router))
}

async fn like(
    State(flock): State<Flock>,
    Path(id): Path<u32>,
    key: IdempotencyKey,
) -> HttpResult<String> {
    Ok(flock.by_id::<Post>(id)?.like().once(key).await?.to_string())
}

async fn watch(State(flock): State<Flock>, Path(id): Path<u32>) -> HttpResult<Sse> {
    Ok(flock.by_id::<Post>(id)?.follow(Likes {}).await?.sse())
}

async fn total(State(pool): State<SqlitePool>) -> HttpResult<String> {
    let query = sqlx::query_scalar("SELECT coalesce(sum(likes), 0) FROM blog_ranking");
    let likes: i64 = query.fetch_one(&pool).await.map_err(anyhow::Error::from)?;
    Ok(likes.to_string())
}
