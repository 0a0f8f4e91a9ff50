//! The jobs that call the provider of payments and mail. Flock repeats them until they succeed, and
//! their keys let the provider notice a repeat.

use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, Job, JobPolicy};
use reqwest::{RequestBuilder, StatusCode};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::customer::{Customer, CustomerCalls};

const SOON: JobPolicy =
    JobPolicy::new().backoff(Duration::from_millis(200), Duration::from_hours(1));

#[derive(Clone)]
pub struct Provider {
    client: reqwest::Client,
    url: reqwest::Url,
    key: String,
}

impl Provider {
    pub fn new(url: &str, key: &str) -> anyhow::Result<Self> {
        let client = reqwest::Client::builder().no_proxy().build()?;
        Ok(Self { client, url: url.parse()?, key: key.into() })
    }
}

pub(crate) fn json_request(
    request: RequestBuilder,
    key: &str,
    body: &impl Serialize,
) -> serde_json::Result<RequestBuilder> {
    let request = request.bearer_auth(key).header("content-type", "application/json");
    Ok(request.body(serde_json::to_vec(body)?))
}

async fn post(attempt: &Attempt, path: &str, body: &impl Serialize) -> Result<(), AttemptError> {
    let Provider { client, url, key } = attempt.data()?;
    let request = json_request(client.post(url.join(path)?), key, body)?;
    let response = request.header("idempotency-key", attempt.key()).send().await?;
    if response.status() == StatusCode::PAYMENT_REQUIRED {
        return Err(AttemptError::permanent("declined"));
    }
    Ok(response.error_for_status().map(drop)?)
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Charge {
    pub order: Uuid,
    pub card: String,
    pub cents: u32,
}

impl Job for Charge {
    type Output = ();
    const POLICY: JobPolicy = SOON;

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        post(&attempt, "charges", &self).await
    }
}

/// What the provider sends to the shop when a charge has succeeded.
#[derive(Serialize, Deserialize)]
pub struct Webhook {
    pub order: Uuid,
    pub charge: String,
}

#[derive(Serialize, Deserialize)]
pub struct Refund {
    pub charge: String,
}

impl Job for Refund {
    type Output = ();
    /// A refund never gives up. While it fails, the live page lists it.
    const POLICY: JobPolicy = SOON.never_give_up();

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        post(&attempt, "refunds", &self).await
    }
}

/// A mail to a customer, or else to the owner. The job is stored, so it contains no address.
#[derive(Serialize, Deserialize)]
pub struct Mail {
    pub customer: Option<Uuid>,
    pub text: String,
}

impl Job for Mail {
    type Output = ();
    const POLICY: JobPolicy = SOON;

    async fn run(self, attempt: Attempt) -> Result<(), AttemptError> {
        let to = match self.customer {
            Some(id) => attempt.flock().by_id::<Customer>(id)?.email().await?,
            None => Some("owner@example.com".into()),
        };
        let Some(to) = to else { return Ok(()) }; // the customer was erased
        post(&attempt, "mails", &(to, self.text)).await
    }
}
