//! A provider of payments and mail that is as flaky as real ones are on a bad day. It refuses some
//! requests, loses the answers to others, and sends each webhook twice. It keeps its ledger in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use actix_web::web::{self, Data, Json};
use actix_web::{App, HttpRequest, HttpServer, rt};
use flock_actix::web::{HttpError, HttpResult};

use crate::api::require_key;
use crate::provider::{Charge, Refund, Webhook, json_request};
use crate::random_id;

pub struct Sandbox {
    pub url: String,
    key: String,
    client: reqwest::Client,
    ledger: Mutex<Ledger>,
}

#[derive(Clone, Debug, Default)]
pub struct Ledger {
    pub charges: BTreeMap<String, Charge>,
    /// The ids of the charges, once for each refund.
    pub refunds: Vec<String>,
    /// The address and the text of each mail.
    pub mails: Vec<(String, String)>,
    /// The charges whose webhooks are still under way.
    pub unannounced: BTreeSet<String>,
    pub requests: usize,
    keys: BTreeSet<String>,
    webhooks: Vec<String>,
}

impl Sandbox {
    pub fn start(listener: TcpListener, key: &str) -> anyhow::Result<Data<Self>> {
        let client = reqwest::Client::builder().no_proxy().timeout(Duration::from_secs(10));
        let sandbox = Data::new(Self {
            url: format!("http://{}", listener.local_addr()?),
            key: key.into(),
            client: client.build()?,
            ledger: Mutex::default(),
        });
        let data = sandbox.clone();
        let server = HttpServer::new(move || {
            App::new()
                .app_data(data.clone())
                .route("/charges", web::post().to(charge))
                .route("/refunds", web::post().to(refund))
                .route("/mails", web::post().to(mail))
        });
        let server = server.workers(1).disable_signals().listen(listener)?.run();
        std::thread::spawn(move || rt::System::new().block_on(server));
        Ok(sandbox)
    }

    /// Webhooks go to these URLs in turn, and wait while there is none.
    pub fn send_webhooks_to(&self, urls: Vec<String>) {
        self.ledger().webhooks = urls;
    }

    pub fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has the effect once for each idempotency key, and fails two of five requests.
    fn handle(
        &self,
        request: &HttpRequest,
        effect: impl FnOnce(&mut Ledger) -> HttpResult<()>,
    ) -> HttpResult<Json<()>> {
        require_key(request, &self.key)?;
        let key = request.headers().get("idempotency-key").and_then(|value| value.to_str().ok());
        let key = key.ok_or(HttpError::new(400, "no idempotency key"))?;
        let mut ledger = self.ledger();
        ledger.requests += 1;
        if ledger.requests % 5 == 1 {
            return Err(HttpError::new(503, "try again"));
        }
        if !ledger.keys.contains(key) {
            effect(&mut ledger)?;
            ledger.keys.insert(key.into());
        }
        if ledger.requests % 5 == 3 { Err(HttpError::new(504, "no answer")) } else { Ok(Json(())) }
    }

    async fn announce(&self, webhook: Webhook) {
        let (mut turn, mut delivered) = (0, 0);
        while delivered < 2 {
            turn += 1;
            let urls = self.ledger().webhooks.clone();
            if let Some(url) = urls.get(turn % urls.len().max(1)) {
                delivered += u8::from(self.send(url, &webhook).await.is_ok());
            }
            rt::time::sleep(Duration::from_millis(200)).await;
        }
        self.ledger().unannounced.remove(&webhook.charge);
    }

    async fn send(&self, url: &str, webhook: &Webhook) -> anyhow::Result<()> {
        let request = json_request(self.client.post(url), &self.key, webhook)?;
        Ok(request.send().await?.error_for_status().map(drop)?)
    }
}

async fn charge(
    sandbox: Data<Sandbox>,
    request: HttpRequest,
    Json(charge): Json<Charge>,
) -> HttpResult<Json<()>> {
    sandbox.handle(&request, |ledger| {
        let delay = match charge.card.as_str() {
            "good" => Duration::ZERO,
            "slow" => Duration::from_secs(10),
            _ => return Err(HttpError::new(402, "declined")),
        };
        let id = format!("ch_{}", random_id().simple());
        let (webhook, sandbox) =
            (Webhook { order: charge.order, charge: id.clone() }, sandbox.clone());
        ledger.unannounced.insert(id.clone());
        ledger.charges.insert(id, charge);
        rt::spawn(async move {
            rt::time::sleep(delay).await;
            sandbox.announce(webhook).await;
        });
        Ok(())
    })
}

async fn refund(
    sandbox: Data<Sandbox>,
    request: HttpRequest,
    Json(Refund { charge }): Json<Refund>,
) -> HttpResult<Json<()>> {
    sandbox.handle(&request, |ledger| {
        ledger.charges.get(&charge).ok_or(HttpError::new(404, "no such charge"))?;
        ledger.refunds.push(charge);
        Ok(())
    })
}

async fn mail(
    sandbox: Data<Sandbox>,
    request: HttpRequest,
    Json((to, text)): Json<(String, String)>,
) -> HttpResult<Json<()>> {
    sandbox.handle(&request, |ledger| {
        println!("mail to {to:?}: {text:?}");
        ledger.mails.push((to, text));
        Ok(())
    })
}
