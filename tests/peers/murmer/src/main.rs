//! The benchmark program for murmer. The caller looks up an actor on another node by label, and
//! calls it over QUIC.

use std::time::Duration;

use iroh::{EndpointAddr, SecretKey};
use murmer::cluster::config::ClusterConfig;
use murmer::prelude::*;
use peer::Role;
use serde_bytes::ByteBuf;

const LABEL: &str = "echo";

#[derive(Debug)]
struct Echo;

impl Actor for Echo {
    type State = ();
}

#[handlers]
impl Echo {
    #[handler]
    fn ping(
        &mut self,
        _ctx: &ActorContext<Self>,
        _state: &mut (),
        n: u64,
        data: ByteBuf,
    ) -> (u64, ByteBuf) {
        (n, data)
    }
}

#[derive(Clone)]
struct Way(Endpoint<Echo>);

impl peer::Call for Way {
    async fn call(&self, n: u64, data: Vec<u8>) -> anyhow::Result<(u64, Vec<u8>)> {
        let (n, data) = self.0.send(Ping { n, data: data.into() }).await?;
        Ok((n, data.into_vec()))
    }
}

async fn node(name: &str, seed: Option<EndpointAddr>) -> anyhow::Result<(System, EndpointAddr)> {
    let config = ClusterConfig::builder()
        .name(name)
        .listen(peer::free_address()?)
        .cookie("peers")
        // Supply a key, because murmer would otherwise create one and write it to a file.
        .secret_key(SecretKey::generate())
        .seed_nodes(seed)
        .build()
        .map_err(anyhow::Error::msg)?;
    let address = config.identity.endpoint_addr();
    Ok((System::clustered_auto(config).await?, address))
}

fn main() -> anyhow::Result<()> {
    peer::runtime()?.block_on(async {
        match peer::role()? {
            Role::Callee => {
                let (system, address) = node("callee", None).await?;
                let _echo = system.start(LABEL, Echo, ());
                peer::serving(&serde_json::to_string(&address)?)?;
                std::future::pending().await
            }
            Role::Caller(address) => {
                let (system, _) = node("caller", Some(serde_json::from_str(&address)?)).await?;
                let echo = loop {
                    match system.lookup::<Echo>(LABEL) {
                        Some(echo) => break echo,
                        // The other node's registry hasn't arrived yet.
                        None => tokio::time::sleep(Duration::from_millis(10)).await,
                    }
                };
                peer::calling(Way(echo), |task| drop(tokio::spawn(task))).await
            }
        }
    })
}
