//! The program of `docs/durable/tutorial.md`, which quotes it.

mod order;

use std::process::ExitCode;

use actix_web::{App, HttpServer, Responder, get, post, web};
use flock_actix::nests::Settings;
use flock_actix::prelude::*;
use flock_actix::web::{HttpError, HttpResult};

use crate::programs::tutorial::order::{ByCustomer, Order, OrderCalls};

#[post("/orders/{id}/{customer}")]
async fn place(flock: web::Data<Flock>, path: web::Path<(u64, String)>) -> HttpResult<String> {
    let (id, customer) = path.into_inner();
    let answer = flock.by_id::<Order>(id)?.place(customer).await?; // `?` picks the status
    answer.map_err(|why| HttpError::new(409, why.to_string()))?;
    Ok("placed\n".into())
}

#[get("/customers/{customer}")]
async fn list(flock: web::Data<Flock>, customer: web::Path<String>) -> HttpResult<impl Responder> {
    Ok(web::Json(flock.view::<ByCustomer>().key(customer.as_str()).page(50).await?.rows))
}

#[actix_web::main]
async fn main() -> anyhow::Result<ExitCode> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let nest = Flock::builder("cafe")
        .store("sqlite:cafe.db")
        .species::<Order>()
        .stay_awake() // idle orders sleep only when memory is short
        .settings(Settings::from_env()?); // the variables FLOCK_*
    if std::env::args().any(|it| it == "--check") {
        let report = nest.check().await?; // can this build read the store?
        println!("{report}");
        return Ok(report.exit_code());
    }

    let flock = nest.join().await?;
    let data = web::Data::new(flock.clone());
    let app = move || App::new().app_data(data.clone()).service(place).service(list);
    let address = std::env::var("WEB").unwrap_or("127.0.0.1:8081".into());
    let server = HttpServer::new(app).bind(address)?;
    println!("listening on {}", server.addrs()[0]);
    server.run().await?; // until Ctrl-C or SIGTERM
    flock.leave().await?; // hands the birds over to the other nests
    Ok(ExitCode::SUCCESS)
}
