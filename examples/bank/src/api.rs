//! The HTTP handlers.

use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::web::{Data, Json, Path, Query};
use actix_web::{Error, Result, error, get, put};
use flock_actix::calls::CallError;
use flock_actix::{BirdRef, Flock};
use serde::Deserialize;

use crate::account::{ACCOUNTS, Account, AccountCalls, Outcome, Statement};
use crate::sale::{CONCERT, Concert, NoTicket, Purchase, SELLER};
use crate::transfer::Transfer;

/// A read may queue behind transfers, so it waits as long as they do.
const READ_DEADLINE: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
pub(crate) struct Request {
    /// The idempotency key, which the client chooses.
    key: String,
    payer: i64,
    payee: i64,
    cents: i64,
}

#[put("/transfer")]
pub(crate) async fn put_transfer(
    flock: Data<Flock>,
    Query(request): Query<Request>,
) -> Result<(String, StatusCode)> {
    check_key(&request.key)?;
    if let Some(mistake) = mistake(&request) {
        return Err(error::ErrorBadRequest(mistake));
    }
    let transfer = Transfer {
        key: request.key,
        payer: account(&flock, request.payer)?,
        payee: account(&flock, request.payee)?,
        payee_id: known(request.payee)?,
        cents: request.cents,
    };
    Ok(match transfer.make().await.map_err(failed)? {
        Outcome::Paid => ("paid\n".into(), StatusCode::OK),
        Outcome::Declined => ("declined\n".into(), StatusCode::PAYMENT_REQUIRED),
        Outcome::Refused(why) => (format!("declined: {why}\n"), StatusCode::PAYMENT_REQUIRED),
    })
}

#[derive(Deserialize)]
pub(crate) struct TicketRequest {
    key: String,
    buyer: i64,
}

#[put("/ticket")]
pub(crate) async fn put_ticket(
    flock: Data<Flock>,
    Query(request): Query<TicketRequest>,
) -> Result<(String, StatusCode)> {
    check_key(&request.key)?;
    if known(request.buyer)? == SELLER {
        return Err(error::ErrorBadRequest("the seller can't buy a ticket\n"));
    }
    let purchase = Purchase {
        key: request.key,
        buyer: account(&flock, request.buyer)?,
        concert: flock.by_id::<Concert>(CONCERT).map_err(error::ErrorInternalServerError)?,
        seller: account(&flock, SELLER.into())?,
    };
    Ok(match purchase.make().await.map_err(failed)? {
        Ok(number) => (format!("{number}\n"), StatusCode::OK),
        Err(NoTicket::Declined) => ("declined\n".into(), StatusCode::PAYMENT_REQUIRED),
        Err(NoTicket::SoldOut) => ("sold out\n".into(), StatusCode::GONE),
    })
}

#[get("/accounts/{id}")]
pub(crate) async fn get_account(flock: Data<Flock>, id: Path<i64>) -> Result<Json<Statement>> {
    account(&flock, *id)?.show().fresh().deadline(READ_DEADLINE).await.map(Json).map_err(failed)
}

fn account(flock: &Flock, id: i64) -> Result<BirdRef<Account>> {
    flock.by_id::<Account>(known(id)?).map_err(error::ErrorBadRequest)
}

fn known(id: i64) -> Result<u32> {
    let id = u32::try_from(id).ok().filter(|id| *id < ACCOUNTS);
    id.ok_or_else(|| error::ErrorNotFound("unknown account\n"))
}

fn check_key(key: &str) -> Result<()> {
    if !(1..=64).contains(&key.len()) || !key.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(error::ErrorBadRequest("key must have 1 to 64 visible ASCII characters\n"));
    }
    Ok(())
}

fn mistake(Request { payer, payee, cents, .. }: &Request) -> Option<&'static str> {
    if payer == payee {
        Some("payer and payee must differ\n")
    } else {
        (*cents <= 0).then_some("cents must be positive\n")
    }
}

fn failed(error: CallError) -> Error {
    if error == CallError::KeyReused {
        return error::ErrorConflict("key reused\n");
    }
    if error == CallError::Busy {
        return error.into();
    }
    eprintln!("a call failed: {error}");
    error::ErrorServiceUnavailable("outcome unknown\n")
}
