//! The service that the manual's page on axum and sqlx shows.

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use flock_actix::prelude::*;
use flock_actix::views::{ViewRow, view};
use flock_actix::web::{HttpError, Sse};
use serde::{Deserialize, Serialize};
use sqlx::SqlitePool;

#[derive(Hatch)]
struct Post {
    likes: Stored<u32>,
    feed: Feed<Self>,
}

impl Publishes for Post {
    type Event = u32;
    type Presence = ();
}

#[species("post", id = u32)]
impl Post {
    fn like(&mut self) -> u32 {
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

async fn like(State(flock): State<Flock>, Path(id): Path<u32>) -> Result<String, Failure> {
    Ok(flock.by_id::<Post>(id)?.like().await?.to_string())
}

async fn watch(State(flock): State<Flock>, Path(id): Path<u32>) -> Result<Response, Failure> {
    let events = flock.by_id::<Post>(id)?.follow(Likes {}).await?.sse();
    Ok((Sse::HEADERS, Body::from_stream(events)).into_response())
}

struct Failure(HttpError);

impl<E: Into<HttpError>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.0.status()).expect("it is from 400 to 599");
        (status, self.0.to_string()).into_response()
    }
}

async fn total(State(pool): State<SqlitePool>) -> Result<String, Failure> {
    let query = sqlx::query_scalar("SELECT coalesce(sum(likes), 0) FROM blog_ranking");
    let likes: i64 = query.fetch_one(&pool).await.map_err(anyhow::Error::from)?;
    Ok(likes.to_string())
}
