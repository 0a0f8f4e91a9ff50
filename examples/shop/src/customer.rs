//! A customer. No other bird has a name or an address, so erasing this one forgets the person, and
//! leaves the books as they are.

use flock_actix::prelude::*;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq as _;
use uuid::Uuid;

use crate::random_id;
use crate::refusal::{Refusal, require};

#[derive(Clone, Serialize, Deserialize)]
pub struct Profile {
    pub name: String,
    pub email: String,
}

#[derive(Hatch)]
pub struct Customer(Stored<Option<(Profile, Uuid)>>);

#[species("customer", id = Uuid)]
impl Customer {
    const SHOWS_STATE: bool = false; // not even on the live page

    /// Returns the secret with which the customer signs in.
    pub fn sign_up(&mut self, profile: Profile) -> Result<Uuid, Refusal> {
        let is_line =
            |text: &str| (1..=100).contains(&text.len()) && !text.contains(char::is_control);
        require(is_line(&profile.name), "A name is one line of 1 to 100 bytes.")?;
        require(is_line(&profile.email) && profile.email.contains('@'), "That is no address.")?;
        Ok(self.0.write().insert((profile, random_id())).1)
    }

    pub fn sign_in(&self, secret: Uuid) -> Option<Profile> {
        let (profile, own) = self.0.read().clone()?;
        bool::from(own.as_bytes().ct_eq(secret.as_bytes())).then_some(profile)
    }

    pub fn email(&self) -> Option<String> {
        self.0.read().as_ref().map(|(profile, _)| profile.email.clone())
    }
}
