//! The command line, and the server.

use std::env;
use std::process::ExitCode;

use actix_web::{App, HttpServer, web};
use anyhow::{Result, bail};
use flock_actix::Flock;

use crate::lot::{Lot, routes};

#[actix_web::main]
pub(crate) async fn run(release: &str) -> Result<ExitCode> {
    let store = env::var("DATABASE_URL").unwrap_or_else(|_| "sqlite:auction.db".into());
    let nest = Flock::builder("auction").app_version(release).store(store).species::<Lot>();
    let args: Vec<_> = env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["check"] => {
            let report = nest.check().await?;
            println!("{report}");
            Ok(report.exit_code())
        }
        ["serve", name, http, address] => {
            serve(nest.name(name).bind(address).join().await?, http).await?;
            Ok(ExitCode::SUCCESS)
        }
        _ => bail!("usage: auction check | serve NAME HTTP-ADDRESS NEST-ADDRESS"),
    }
}

async fn serve(flock: Flock, http: &str) -> Result<()> {
    let data = web::Data::new(flock.clone());
    let server = HttpServer::new(move || App::new().app_data(data.clone()).configure(routes));
    let server = server.bind(http)?;
    println!("http://{}", server.addrs()[0]);
    server.run().await?;
    flock.leave().await?;
    Ok(())
}
