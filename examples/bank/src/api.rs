//! The HTTP handlers.

use actix_web::http::StatusCode;
use actix_web::web::{Data, Json, Path, Query};
use actix_web::{Error, Result, error, get, put};
use flock_actix::{CallError, Flock};
use serde::Deserialize;

use crate::account::{ACCOUNTS, Account, AccountCalls, Outcome, Statement};

#[derive(Deserialize)]
pub(crate) struct Transfer {
    /// The idempotency key, which the client chooses.
    key: String,
    payer: i64,
    payee: i64,
    cents: i64,
}

#[put("/transfer")]
pub(crate) async fn put_transfer(
    flock: Data<Flock>,
    Query(transfer): Query<Transfer>,
) -> Result<(String, StatusCode)> {
    if let Some(mistake) = mistake(&transfer) {
        return Err(error::ErrorBadRequest(mistake));
    }
    let payer = flock.by_id::<Account>(known(transfer.payer)?).map_err(error::ErrorBadRequest)?;
    let pay = payer.pay(known(transfer.payee)?, transfer.cents);
    Ok(match pay.once(&transfer.key).await.map_err(failed)? {
        Outcome::Paid => ("paid\n".into(), StatusCode::OK),
        Outcome::Declined => ("declined\n".into(), StatusCode::PAYMENT_REQUIRED),
        Outcome::Refused(why) => (format!("declined: {why}\n"), StatusCode::PAYMENT_REQUIRED),
    })
}

#[get("/accounts/{id}")]
pub(crate) async fn get_account(flock: Data<Flock>, id: Path<i64>) -> Result<Json<Statement>> {
    let account = flock.by_id::<Account>(known(*id)?).map_err(error::ErrorBadRequest)?;
    account.show().fresh().await.map(Json).map_err(failed)
}

fn known(id: i64) -> Result<u32> {
    let id = u32::try_from(id).ok().filter(|id| *id < ACCOUNTS);
    id.ok_or_else(|| error::ErrorNotFound("unknown account\n"))
}

fn mistake(Transfer { key, payer, payee, cents }: &Transfer) -> Option<&'static str> {
    if !(1..=64).contains(&key.len()) || !key.bytes().all(|byte| byte.is_ascii_graphic()) {
        Some("key must have 1 to 64 visible ASCII characters\n")
    } else if payer == payee {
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
