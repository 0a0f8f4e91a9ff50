//! The command line, and the server.

use std::env;
use std::process::ExitCode;
use std::time::Duration;

use actix_web::{App, HttpServer, web};
use anyhow::{Context as _, Result, bail};
use flock_actix::Builder;

use crate::account::Account;
use crate::ledger::BalanceRow;
use crate::sale::Concert;
use crate::{api, demo};

const USAGE: &str = "usage: bank [bench TRANSFERS CUTS KILLS | check | schema | serve NAME HTTP-ADDRESS NEST-ADDRESS [SEED]...]";

pub(crate) fn run(nest: Builder) -> Result<ExitCode> {
    let store = env::var("DATABASE_URL").unwrap_or_else(|_| "sqlite:bank.db".into());
    let nest = nest.store(store).shed_after(Duration::from_millis(200));
    let nest = nest.species::<Account>().species::<Concert>().view::<BalanceRow>();

    let args: Vec<_> = env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => drop(demo::run(2000, 1, 1)?),
        ["bench", transfers, cuts, kills] => {
            let [transfers, cuts, kills] =
                [transfers, cuts, kills].map(|n| n.parse().context(USAGE));
            println!("{}", demo::run(transfers?, cuts?, kills?)?);
        }
        ["check"] => return check(nest),
        ["schema"] => print_schema(nest)?,
        ["serve", name, http, address, ref seeds @ ..] => {
            serve(nest.name(name).bind(address).seeds(seeds.iter().copied()), http)?;
        }
        _ => bail!(USAGE),
    }
    Ok(ExitCode::SUCCESS)
}

/// Run this before each deploy and each rollback. It only reads the store.
#[actix_web::main]
async fn check(nest: Builder) -> Result<ExitCode> {
    let report = nest.check().await?;
    println!("{report}");
    Ok(report.exit_code())
}

/// For a PostgreSQL database in which the servers may run no DDL. It only reads the store.
#[actix_web::main]
async fn print_schema(nest: Builder) -> Result<()> {
    print!("{}", nest.pending_ddl().await?);
    Ok(())
}

#[actix_web::main]
async fn serve(nest: Builder, http: &str) -> Result<()> {
    let flock = nest.join().await?;

    let data = web::Data::new(flock.clone());
    let routes = || (api::put_transfer, api::put_ticket, api::get_account);
    let app = move || App::new().app_data(data.clone()).service(routes());
    let server = HttpServer::new(app).bind(http)?;
    println!("http://{}", server.addrs()[0]);
    harness::attach(&flock); // only for the demonstration

    server.run().await?;
    flock.leave().await?;
    Ok(())
}
