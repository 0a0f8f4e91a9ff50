//! Three nests in child processes.

use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use flock_tests::LatencyProxy;
use harness::Process;
use serde::de::DeserializeOwned;

use super::nest::{Order, ROLE, Settings};

pub(super) const NESTS: usize = 3;

/// The nest that runs the followed birds, and the baseline's publisher.
pub(super) const HUB: usize = NESTS - 1;

const PATIENCE: Duration = Duration::from_secs(120);

pub(super) struct Cluster {
    nests: Vec<Process>,
    proxies: Vec<LatencyProxy>,
}

impl Cluster {
    pub(super) fn start() -> Result<Self> {
        Self::start_behind(Vec::new())
    }

    /// Like [`Self::start`], but all traffic between the nests is counted.
    pub(super) fn start_counted() -> Result<Self> {
        Self::start_behind((0..NESTS).map(|_| LatencyProxy::of(Duration::ZERO)).collect())
    }

    fn start_behind(proxies: Vec<LatencyProxy>) -> Result<Self> {
        let (mut nests, mut seeds) = (Vec::new(), Vec::new());
        for proxy in (0..NESTS).map(|nest| proxies.get(nest)) {
            let mut nest = Process::start(Command::new(std::env::current_exe()?).arg(ROLE))?;
            let advertise = proxy.map(|proxy| proxy.address().to_owned());
            let bind = harness::reserve_address().to_string();
            proxy.inspect(|proxy| proxy.lead_to(&bind));
            nest.tell(&Settings { seeds: seeds.clone(), bind, advertise: advertise.clone() })?;
            let address: String = nest.next_json(PATIENCE)?;
            seeds.push(advertise.unwrap_or(address));
            nests.push(nest);
        }
        let mut cluster = Self { nests, proxies };
        cluster.order_all(|_| Order::AwaitMembers(NESTS))?;
        Ok(cluster)
    }

    /// Starts birds on the hub, and returns their ids.
    pub(super) fn host(&mut self, birds: u64) -> Result<Vec<u64>> {
        self.ask(HUB, &Order::Host(birds))
    }

    /// Connects the baseline's publisher to the other processes.
    pub(super) fn connect_baseline(&mut self) -> Result<()> {
        (0..HUB).try_for_each(|nest| {
            let address = self.ask(nest, &Order::Listen)?;
            self.ask(HUB, &Order::Connect(address))
        })
    }

    pub(super) fn kill_hub(&mut self) {
        self.nests.truncate(HUB);
    }

    /// The bytes that the nests have sent each other so far.
    pub(super) fn traffic(&self) -> u64 {
        self.proxies.iter().map(LatencyProxy::carried).sum()
    }

    pub(super) fn ask<T: DeserializeOwned>(&mut self, nest: usize, order: &Order) -> Result<T> {
        self.nests[nest].ask(order, PATIENCE)
    }

    /// Gives each nest its order, and then waits for all answers.
    pub(super) fn ask_all<T: DeserializeOwned>(
        &mut self,
        order: impl Fn(usize) -> Order,
    ) -> Result<Vec<T>> {
        self.nests.iter().enumerate().try_for_each(|(at, nest)| nest.tell(&order(at)))?;
        self.nests.iter_mut().map(|nest| nest.next_json(PATIENCE)).collect()
    }

    pub(super) fn order_all(&mut self, order: impl Fn(usize) -> Order) -> Result<()> {
        self.ask_all::<()>(order).map(drop)
    }
}

/// The part of `total` that falls to this nest.
pub(super) const fn share(total: u64, nest: usize) -> u64 {
    (total + nest as u64) / NESTS as u64
}
