//! A customer or an admin who sends requests to any running nest.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use shop::order::{OrderRow, Step};
use shop::random_id;
use ureq::Agent;
use ureq::http::Request;
use uuid::Uuid;

use crate::nests::Nests;

/// Repeats `attempt` until it succeeds. The jobs of a killed nest can take a minute to run again.
#[track_caller]
pub fn eventually<T>(mut attempt: impl FnMut() -> Result<T>) -> T {
    let deadline = Instant::now() + 4 * harness::PATIENCE;
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "{error:#}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

pub struct Client<'a> {
    nests: &'a Nests,
    token: String,
    agent: Agent,
}

impl<'a> Client<'a> {
    pub fn with_token(nests: &'a Nests, token: &str) -> Self {
        let config = Agent::config_builder().http_status_as_error(false).proxy(None);
        let agent = config.timeout_recv_response(Some(harness::PATIENCE)).build().into();
        Self { nests, token: token.into(), agent }
    }

    pub fn sign_up(nests: &'a Nests, name: &str) -> Self {
        let profile = json!({ "name": name, "email": format!("{name}@example.com") });
        let token = Self::with_token(nests, "").expect("POST", "customers", &profile);
        Self::with_token(nests, token.as_str().unwrap())
    }

    /// Returns the first answer whose status is below 500.
    pub fn send(&self, method: &str, path: &str, body: &Value) -> (u16, String) {
        eventually(|| {
            let url = format!("{}/api/{path}", self.nests.url().context("no nest runs")?);
            let request = Request::builder().method(method).uri(url);
            let request = request.header("authorization", format!("Bearer {}", self.token));
            let mut response = match body {
                Value::Null => self.agent.run(request.body(())?)?,
                _ => {
                    let request = request.header("content-type", "application/json");
                    self.agent.run(request.body(body.to_string())?)?
                }
            };
            let (status, text) = (response.status(), response.body_mut().read_to_string()?);
            ensure!(!status.is_server_error(), "{method} {path}: {status} {text}");
            Ok((status.as_u16(), text))
        })
    }

    #[track_caller]
    pub fn expect(&self, method: &str, path: &str, body: &Value) -> Value {
        let (status, text) = self.send(method, path, body);
        assert_eq!(status, 200, "{method} {path}: {text}");
        serde_json::from_str(&text).unwrap()
    }

    pub fn place(&self, seats: &Value) -> Uuid {
        let id = random_id();
        self.expect("PUT", &format!("orders/{id}"), seats);
        id
    }

    pub fn pay(&self, order: Uuid, card: &str) {
        self.expect("PUT", &format!("orders/{order}/payments/{}", random_id()), &json!(card));
    }

    pub fn outcome(&self, order: Uuid) -> Step {
        let step = self.expect("GET", &format!("orders/{order}/outcome"), &Value::Null);
        serde_json::from_value(step).unwrap()
    }

    /// One page of a list of orders, and the cursor of the next.
    pub fn page(&self, path: &str) -> (Vec<OrderRow>, Option<String>) {
        let mut page = self.expect("GET", path, &Value::Null);
        let next = page["next"].as_str().map(str::to_owned);
        (serde_json::from_value(page["rows"].take()).unwrap(), next)
    }
}
