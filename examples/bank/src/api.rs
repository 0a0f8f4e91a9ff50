//! The HTTP handler for transfers.

use actix_web::http::StatusCode;
use actix_web::put;
use actix_web::web::{Data, Query};
use flock_actix::Flock;

use crate::account;
use crate::transfer::{Outcome, Transfer};

#[put("/transfer")]
pub(crate) async fn put_transfer(
    flock: Data<Flock>,
    Query(transfer): Query<Transfer>,
) -> (&'static str, StatusCode) {
    if let Some(mistake) = mistake(&transfer) {
        return (mistake, StatusCode::BAD_REQUEST);
    }
    match account::call(&flock, transfer).await {
        Ok(Outcome::Paid) => ("paid\n", StatusCode::OK),
        Ok(Outcome::Declined) => ("declined\n", StatusCode::PAYMENT_REQUIRED),
        Ok(Outcome::UnknownAccount) => ("unknown account\n", StatusCode::NOT_FOUND),
        Ok(Outcome::KeyReused) => ("key reused\n", StatusCode::CONFLICT),
        Ok(Outcome::Fenced) => ("fenced\n", StatusCode::SERVICE_UNAVAILABLE),
        Err(error) => {
            eprintln!("transfer failed: {error:#}");
            ("outcome unknown\n", StatusCode::SERVICE_UNAVAILABLE)
        }
    }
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
