//! Runs one nest of the shop. README.md lists the environment variables.

use std::env;
use std::net::TcpListener;
use std::time::Duration;

use actix_web::{App, HttpServer, web::Data};
use anyhow::{Context as _, Result, ensure};
use flock_actix::Flock;
use flock_actix::nests::Settings;
use shop::lists::Database;
use shop::provider::Provider;
use shop::sandbox::Sandbox;
use shop::{api, pages, random_id};
use tracing_subscriber::filter::LevelFilter;

#[actix_web::main]
async fn main() -> Result<()> {
    ensure!(env::args_os().len() == 1, "usage: shop; its README lists the environment variables");
    tracing_subscriber::fmt().with_max_level(LevelFilter::WARN).init();
    let listener = listen("WEB", "127.0.0.1:8081")?;
    let url = format!("http://{}", listener.local_addr()?);
    let key = |name| setting(name, &random_id().to_string());
    let keys = Data::new(api::Keys { admin: key("ADMIN_KEY"), provider: key("PROVIDER_KEY") });
    let provider_url = match env::var("PROVIDER_URL") {
        Ok(url) => env::var("PROVIDER_KEY").map(|_| url).context("set PROVIDER_KEY, too")?,
        Err(_) => {
            let sandbox = Sandbox::start(listen("SANDBOX", "127.0.0.1:8090")?, &keys.provider)?;
            sandbox.send_webhooks_to(vec![format!("{url}/api/webhook")]);
            sandbox.url.clone()
        }
    };

    let store = setting("FLOCK_STORE", "sqlite:shop.db");
    let nest = Flock::builder("shop")
        .store(store.as_str())
        .shed_after(Duration::from_millis(200))
        .settings(Settings::from_env()?);
    let flock = shop::describe(nest, Provider::new(&provider_url, &keys.provider)?).join().await?;
    let sql = Data::new(Database::open(&store)?);

    println!("provider: {provider_url}\nadmin:    {url}/admin#{}\nshop:     {url}", keys.admin);
    let data = Data::new(flock.clone());
    HttpServer::new(move || {
        let app = App::new().app_data(data.clone()).app_data(sql.clone()).app_data(keys.clone());
        app.service(api::scope()).service(pages::file)
    })
    .h1_allow_half_closed(false) // a closed tab stops watching at once
    .shutdown_signal(flock.shutdown_signal()) // ends the seat maps' streams, and lets requests finish
    .listen(listener)?
    .run()
    .await?;
    flock.leave().await?; // hands the birds over to the other nests
    Ok(())
}

fn listen(name: &str, default: &str) -> Result<TcpListener> {
    let address = setting(name, default);
    TcpListener::bind(&address).with_context(|| format!("can't listen on {name}={address}"))
}

fn setting(name: &str, default: &str) -> String {
    env::var(name).ok().filter(|value| !value.is_empty()).unwrap_or_else(|| default.into())
}
