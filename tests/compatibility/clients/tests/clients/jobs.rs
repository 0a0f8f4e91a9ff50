//! A job that calls an HTTP service with reqwest, and writes to PostgreSQL with sqlx. It shares the client
//! and the pool with the application.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use actix_web::{App, HttpRequest, HttpResponse, HttpServer, web};
use anyhow::Result;
use flock_actix::jobs::{Attempt, AttemptError, Done, Job};
use flock_actix::{Flock, Hatch, MethodError, Stored, species};
use harness::Postgres;
use reqwest::{Client, StatusCode, Url};
use serde::{Deserialize, Serialize};
use sqlx::postgres::{PgPool, PgPoolOptions};
use tokio::time::{sleep, timeout};

const PATIENCE: Duration = Duration::from_secs(60);

/// The provider declines this amount.
const TOO_MUCH: i64 = 1_000_000;

#[derive(Serialize, Deserialize)]
struct Charge {
    cents: i64,
}

impl Job for Charge {
    type Output = String;

    async fn run(self, attempt: Attempt) -> Result<String, AttemptError> {
        let request = attempt.data::<Client>()?.post(attempt.data::<Url>()?.clone());
        let request = request.header("idempotency-key", attempt.key());
        let response = request.body(self.cents.to_string()).send().await?;
        if response.status() == StatusCode::PAYMENT_REQUIRED {
            return Err(AttemptError::permanent("declined"));
        }
        let receipt = response.error_for_status()?.text().await?;
        let mut transaction = attempt.data::<PgPool>()?.begin().await?;
        sqlx::query("INSERT INTO charges VALUES ($1, $2) ON CONFLICT DO NOTHING")
            .bind(attempt.key())
            .bind(self.cents)
            .execute(&mut *transaction)
            .await?;
        transaction.commit().await?;
        Ok(receipt)
    }
}

type Payment = Result<String, String>;

#[derive(Hatch)]
struct Order(Stored<Option<Payment>>);

#[species("order", id = u64)]
impl Order {
    fn pay(&mut self, cents: i64) -> Result<String, MethodError> {
        Ok(self.0.run("charge", Charge { cents })?)
    }

    fn charged(&mut self, done: Done<Charge>) {
        *self.0.write() = Some(done.result.map_err(|failure| failure.why));
    }

    fn payment(&self) -> Option<Payment> {
        self.0.read().clone()
    }
}

#[actix::test]
async fn a_job_shares_a_client_and_a_pool_with_an_actix_application() -> Result<()> {
    run_shop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_shares_a_client_and_a_pool_with_a_tokio_application() -> Result<()> {
    run_shop().await
}

async fn run_shop() -> Result<()> {
    if !Postgres::is_installed() {
        return Ok(());
    }
    let (database, provider) = (Postgres::start()?, start_provider()?);
    let client = Client::builder().no_proxy().build()?;
    let pool = PgPoolOptions::new().max_connections(3).connect(&database.url()).await?;
    // So the jobs get connections that this runtime has opened, and open further ones on their own.
    client.get(provider.clone()).send().await?;
    sqlx::query("CREATE TABLE charges (key text PRIMARY KEY, cents int8)").execute(&pool).await?;

    // The second nest uses the connections that the first has left in the pools.
    for ids in [0..10, 10..20] {
        let nest = Flock::builder("shop").store(database.url()).species::<Order>();
        let flock =
            nest.data(client.clone()).data(provider.clone()).data(pool.clone()).local().await?;
        let mut expected = Vec::new();
        for id in ids {
            let cents = if id == 0 { TOO_MUCH } else { 100 };
            let key = flock.by_id::<Order>(id)?.pay(cents).deadline(PATIENCE).await??;
            expected.push((id, if id == 0 { Err("declined".into()) } else { Ok(key) }));
        }
        for (id, payment) in expected {
            assert_eq!(timeout(PATIENCE, payment_of(&flock, id)).await??, payment);
        }
        flock.leave().await?;
    }
    let charges: Vec<i64> =
        sqlx::query_scalar("SELECT cents FROM charges").fetch_all(&pool).await?;
    assert_eq!(charges, [100; 19]);
    Ok(())
}

async fn payment_of(flock: &Flock, id: u64) -> Result<Payment> {
    loop {
        match flock.by_id::<Order>(id)?.payment().deadline(PATIENCE).await? {
            Some(payment) => return Ok(payment),
            None => sleep(Duration::from_millis(20)).await,
        }
    }
}

/// The amount of each key that the provider has seen.
type Requests = web::Data<Mutex<BTreeMap<String, String>>>;

fn start_provider() -> Result<Url> {
    let requests = Requests::default();
    let app = move || App::new().app_data(requests.clone()).route("/", web::post().to(charge));
    let server = HttpServer::new(app).workers(1).disable_signals().bind("127.0.0.1:0")?;
    let url = format!("http://{}/", server.addrs()[0]).parse()?;
    tokio::spawn(server.run());
    Ok(url)
}

/// Fails the first request with each key. The receipt is the key.
async fn charge(request: HttpRequest, requests: Requests, cents: String) -> HttpResponse {
    let key = request.headers().get("idempotency-key").unwrap().to_str().unwrap().to_owned();
    match requests.lock().unwrap().insert(key.clone(), cents) {
        None => HttpResponse::ServiceUnavailable().finish(),
        Some(cents) if cents.parse() == Ok(TOO_MUCH) => HttpResponse::PaymentRequired().finish(),
        Some(_) => HttpResponse::Ok().body(key),
    }
}
