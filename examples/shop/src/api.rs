//! The HTTP handlers. Each calls a bird or queries a view, and `?` turns an error into its status.

use std::time::UNIX_EPOCH;

use actix_web::web::{self, Data, Json, Path, Query};
use actix_web::{HttpRequest, Responder, Scope, delete, get, post, put};
use flock_actix::Flock;
use flock_actix::views::Cursor;
use flock_actix::web::{HttpError, HttpResult, Sse};
use serde::Deserialize;
use subtle::ConstantTimeEq as _;
use uuid::Uuid;

use crate::customer::{Customer, CustomerCalls, Profile};
use crate::lists::{Database, Revenue};
use crate::order::{ByCustomer, Order, OrderCalls, OrderRow, Seats, Step};
use crate::provider::Webhook;
use crate::random_id;
use crate::show::{PROGRAMME, SeatMap, Show};

/// The bearer tokens of the admin page and of the provider.
pub struct Keys {
    pub admin: String,
    pub provider: String,
}

#[derive(Deserialize)]
struct Paging {
    after: Option<Cursor>,
}

pub fn scope() -> Scope {
    web::scope("/api")
        .route("/shows", web::get().to(async || Json(&PROGRAMME)))
        .service((watch, sign_up, me, erase_me, my_orders, place, pay, outcome, cancel, webhook))
        .service((all_orders, revenue))
}

#[get("/shows/{id}/live/{tab}")]
async fn watch(flock: Data<Flock>, path: Path<(usize, Uuid)>) -> HttpResult<Sse> {
    let show = flock.by_id::<Show>(path.0)?;
    let tab = path.1.to_string();
    Ok(show.follow(SeatMap {}).present_as(&tab, ()).await?.sse())
}

/// Answers with the customer's bearer token.
#[post("/customers")]
async fn sign_up(flock: Data<Flock>, Json(profile): Json<Profile>) -> HttpResult<Json<String>> {
    let id = random_id();
    let secret = flock.by_id::<Customer>(id)?.sign_up(profile).await??;
    Ok(Json(format!("{id}.{secret}")))
}

#[get("/me")]
async fn me(flock: Data<Flock>, request: HttpRequest) -> HttpResult<Json<Profile>> {
    Ok(Json(customer(&flock, &request).await?.1))
}

#[delete("/me")]
async fn erase_me(flock: Data<Flock>, request: HttpRequest) -> HttpResult<Json<()>> {
    let (id, _) = customer(&flock, &request).await?;
    Ok(Json(flock.erase(flock.by_id::<Customer>(id)?.name().as_str()).await?))
}

#[get("/orders")]
async fn my_orders(
    flock: Data<Flock>,
    request: HttpRequest,
    Query(Paging { after }): Query<Paging>,
) -> HttpResult<impl Responder> {
    let (id, _) = customer(&flock, &request).await?;
    Ok(Json(flock.view::<ByCustomer>().key(id).rev().after(after).page(20).await?))
}

/// The browser chooses the order's id, so it can repeat the request.
#[put("/orders/{id}")]
async fn place(
    flock: Data<Flock>,
    request: HttpRequest,
    id: Path<Uuid>,
    Json(seats): Json<Seats>,
) -> HttpResult<Json<()>> {
    let (customer, _) = customer(&flock, &request).await?;
    Ok(Json(flock.by_id::<Order>(*id)?.place(customer, seats).once("place").await??))
}

#[put("/orders/{id}/payments/{key}")]
async fn pay(
    flock: Data<Flock>,
    request: HttpRequest,
    path: Path<(Uuid, Uuid)>,
    Json(card): Json<String>,
) -> HttpResult<Json<()>> {
    let (customer, _) = customer(&flock, &request).await?;
    let key = path.1.to_string();
    Ok(Json(flock.by_id::<Order>(path.0)?.pay(customer, card).once(&key).await??))
}

/// Waits until the seats are held or refused, or until the payment has ended. After 30 s the answer
/// is 504, and the browser asks again.
#[get("/orders/{id}/outcome")]
async fn outcome(
    flock: Data<Flock>,
    request: HttpRequest,
    id: Path<Uuid>,
) -> HttpResult<Json<Step>> {
    let (customer, _) = customer(&flock, &request).await?;
    Ok(Json(flock.by_id::<Order>(*id)?.outcome(customer).until_some().await??))
}

#[delete("/orders/{id}")]
async fn cancel(flock: Data<Flock>, request: HttpRequest, id: Path<Uuid>) -> HttpResult<Json<()>> {
    let (customer, _) = customer(&flock, &request).await?;
    Ok(Json(flock.by_id::<Order>(*id)?.cancel(customer).await??))
}

/// The provider repeats this until the answer is 200, which comes after the commit.
#[post("/webhook")]
async fn webhook(
    flock: Data<Flock>,
    keys: Data<Keys>,
    request: HttpRequest,
    Json(Webhook { order, charge }): Json<Webhook>,
) -> HttpResult<Json<()>> {
    require_key(&request, &keys.provider)?;
    Ok(Json(flock.by_id::<Order>(order)?.money_came(charge).await??))
}

#[get("/admin/orders")]
async fn all_orders(
    flock: Data<Flock>,
    keys: Data<Keys>,
    request: HttpRequest,
    Query(Paging { after }): Query<Paging>,
) -> HttpResult<impl Responder> {
    require_key(&request, &keys.admin)?;
    // An order that only refunds a stray payment was never placed.
    let placed = flock.view::<OrderRow>().range(Some(UNIX_EPOCH)..);
    Ok(Json(placed.rev().after(after).page(20).await?))
}

#[get("/admin/revenue")]
async fn revenue(
    database: Data<Database>,
    keys: Data<Keys>,
    request: HttpRequest,
) -> HttpResult<Json<Revenue>> {
    require_key(&request, &keys.admin)?;
    Ok(Json(database.revenue().await?))
}

async fn customer(flock: &Flock, request: &HttpRequest) -> HttpResult<(Uuid, Profile)> {
    let unknown = || HttpError::new(401, "Please sign up.");
    let token = bearer(request).split_once('.');
    let token = token.and_then(|(id, secret)| id.parse().ok().zip(secret.parse().ok()));
    let (id, secret): (Uuid, Uuid) = token.ok_or_else(unknown)?;
    Ok((id, flock.by_id::<Customer>(id)?.sign_in(secret).await?.ok_or_else(unknown)?))
}

pub(crate) fn require_key(request: &HttpRequest, key: &str) -> HttpResult<()> {
    let is_right = bool::from(bearer(request).as_bytes().ct_eq(key.as_bytes()));
    if is_right { Ok(()) } else { Err(HttpError::new(401, "The key is missing or wrong.")) }
}

fn bearer(request: &HttpRequest) -> &str {
    let header = request.headers().get("authorization").and_then(|value| value.to_str().ok());
    header.and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default()
}
