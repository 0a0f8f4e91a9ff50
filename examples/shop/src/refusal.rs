//! Why a bird says no. A method that returns a refusal has changed nothing.

use flock_actix::web::HttpError;
use flock_actix::{MethodError, from_flock_errors};
use serde::{Deserialize, Serialize};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Refusal {
    Invalid(String),
    NoSuchOrder,
    TooLate,
    Flock(MethodError),
}

from_flock_errors!(Refusal::Flock);

impl From<Refusal> for HttpError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Invalid(why) => Self::new(400, why),
            Refusal::NoSuchOrder => Self::new(404, "You have no such order."),
            Refusal::TooLate => Self::new(409, "The order has moved on."),
            Refusal::Flock(error) => error.into(),
        }
    }
}

pub fn require(holds: bool, rule: &str) -> Result<(), Refusal> {
    if holds { Ok(()) } else { Err(Refusal::Invalid(rule.into())) }
}
