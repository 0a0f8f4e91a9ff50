//! A lot and its HTTP routes in release 2.

use actix_web::web::{Data, Json, Path, Query, ServiceConfig};
use actix_web::{Result, error, get, post, put};
use flock_actix::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct State {
    title: String,
    bids: u32,
    condition: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Shipping {
    Post,
    Courier,
}

#[derive(Hatch)]
pub(crate) struct Lot(Stored<State>);

#[species("lot", id = u32)]
impl Lot {
    fn describe(&mut self, title: String, condition: Option<String>) {
        self.0.write().title = title;
        self.0.write().condition = condition;
    }

    fn bid(&mut self) {
        self.0.write().bids += 1;
    }

    fn show(&self) -> State {
        self.0.read().clone()
    }

    fn postage(&self, by: Shipping) -> u32 {
        match by {
            Shipping::Post => 500,
            Shipping::Courier => 1500,
        }
    }

    fn has_bids(&self) -> bool {
        self.0.read().bids > 0
    }
}

pub(crate) fn routes(config: &mut ServiceConfig) {
    config.service((put_lot, post_bid, get_lot, get_postage, get_has_bids));
}

#[derive(Deserialize)]
struct Description {
    title: String,
    condition: Option<String>,
}

#[put("/lots/{id}")]
async fn put_lot(
    flock: Data<Flock>,
    id: Path<u32>,
    Query(new): Query<Description>,
) -> Result<Json<()>> {
    Ok(Json(lot(&flock, *id)?.describe(new.title, new.condition).await?))
}

#[post("/lots/{id}/bids/{key}")]
async fn post_bid(flock: Data<Flock>, path: Path<(u32, String)>) -> Result<Json<()>> {
    let (id, key) = path.into_inner();
    Ok(Json(lot(&flock, id)?.bid().once(key).await?))
}

#[get("/lots/{id}")]
async fn get_lot(flock: Data<Flock>, id: Path<u32>) -> Result<Json<State>> {
    Ok(Json(lot(&flock, *id)?.show().await?))
}

#[get("/lots/{id}/postage/{by}")]
async fn get_postage(flock: Data<Flock>, path: Path<(u32, Shipping)>) -> Result<Json<u32>> {
    let (id, by) = path.into_inner();
    Ok(Json(lot(&flock, id)?.postage(by).await?))
}

#[get("/lots/{id}/has-bids")]
async fn get_has_bids(flock: Data<Flock>, id: Path<u32>) -> Result<Json<bool>> {
    Ok(Json(lot(&flock, *id)?.has_bids().await?))
}

fn lot(flock: &Flock, id: u32) -> Result<BirdRef<Lot>> {
    flock.by_id::<Lot>(id).map_err(error::ErrorBadRequest)
}
