//! The measurements. Each starts nests of its own.

use std::time::Instant;

use anyhow::Result;

use super::Run;
use super::cluster::{Cluster, HUB, share};
use super::nest::{Latency, Order, Side};
use crate::figures::{Figures, median};
use crate::thousands;

/// The number of events that are published at once, for the figures with bursts.
const BURST: u64 = 32;

/// In the part `kill`, each bird has this many followers on each of the two other nests.
const FOLLOWERS_PER_NEST: u64 = 5;

/// Deliveries per second, when each event or burst is published once all followers have the last.
pub(super) fn deliveries(run: &Run, figures: &mut Figures) -> Result<()> {
    let mut cluster = Cluster::start()?;
    let sides = [Side::Flock(cluster.host(1)?[0]), Side::Baseline];
    cluster.connect_baseline()?;
    for side in sides {
        follow(&mut cluster, side, run.followers)?;
    }
    cluster.order_all(|_| Order::Spawn)?;
    for (what, events) in [("single events", 1), ("bursts", BURST)] {
        let mut rate = |side| -> Result<f64> {
            deliver(&mut cluster, side, events, run.followers)?;
            let (begun, mut delivered) = (Instant::now(), 0);
            while delivered == 0 || begun.elapsed() < run.span {
                deliver(&mut cluster, side, events, run.followers)?;
                delivered += events * run.followers;
            }
            Ok(delivered as f64 / begun.elapsed().as_secs_f64())
        };
        let rounds = repeat(run, || Ok((rate(sides[0])?, rate(sides[1])?)))?;
        figures.show(&format!("{what}, per second"), median(&rounds, |round| round.0));
        figures
            .show(&format!("{what}, per second in the baseline"), median(&rounds, |round| round.1));
        figures.at_least(
            &format!("{what} ÷ baseline"),
            median(&rounds, |round| round.0 / round.1),
            0.7,
        );
    }
    Ok(())
}

pub(super) fn latency(run: &Run, figures: &mut Figures) -> Result<()> {
    let mut cluster = Cluster::start()?;
    let order = Order::Time { bird: cluster.host(1)?[0], span: run.span };
    let rounds: Vec<Latency> = repeat(run, || cluster.ask(0, &order))?;
    figures.show("a call, p50 µs", median(&rounds, |round| round.call));
    figures.show("a cast and its event, p50 µs", median(&rounds, |round| round.cast_and_publish));
    figures.show("publish to follower, p50 µs", median(&rounds, |round| round.publish));
    figures.at_most(
        "publish to follower ÷ call",
        median(&rounds, |round| round.publish / round.call),
        1.4,
    );
    Ok(())
}

pub(super) fn memory(run: &Run, figures: &mut Figures) -> Result<()> {
    let (bare, with_task) = bytes_per_follower(true, run.followers)?;
    let (of_more, _) = bytes_per_follower(true, 10 * run.followers)?;
    let baseline = bytes_per_follower(false, run.followers)?;
    let (few, many) = (thousands(run.followers), thousands(10 * run.followers));
    figures.at_most(&format!("bytes per follower of {few}"), bare, 500.0);
    figures.at_most(&format!("bytes per follower of {many}"), of_more, 500.0);
    figures.at_most("the second ÷ the first", of_more / bare, 1.1);
    figures.show("bytes per follower in the baseline", baseline.0);
    figures.show("bytes per follower with its task", with_task);
    figures.show("bytes per follower with its task in the baseline", baseline.1);
    Ok(())
}

/// The growth of all three heaps for each follower that has read a burst: without a task, and with.
fn bytes_per_follower(of_flock: bool, followers: u64) -> Result<(f64, f64)> {
    let mut cluster = Cluster::start()?;
    cluster.connect_baseline()?;
    let side = if of_flock { Side::Flock(cluster.host(1)?[0]) } else { Side::Baseline };
    let growth = |cluster: &mut Cluster| -> Result<f64> {
        let bytes: i64 = cluster.ask_all::<i64>(|_| Order::HeapGrowth)?.into_iter().sum();
        Ok(bytes as f64 / followers as f64)
    };
    cluster.order_all(|_| Order::CountHeap)?;
    follow(&mut cluster, side, followers)?;
    cluster.ask::<()>(HUB, &Order::Publish(side, BURST))?;
    cluster.order_all(|_| Order::Read(BURST))?;
    cluster.order_all(|nest| Order::AwaitDeliveries(BURST * share(followers, nest)))?;
    let bare = growth(&mut cluster)?;

    cluster.order_all(|_| Order::CountHeap)?;
    cluster.order_all(|_| Order::Spawn)?;
    deliver(&mut cluster, side, 1, followers)?;
    Ok((bare, bare + growth(&mut cluster)?))
}

/// Kills the nest that runs all the followed birds.
pub(super) fn kill(run: &Run, figures: &mut Figures) -> Result<()> {
    let followers = run.birds * FOLLOWERS_PER_NEST;
    let seconds = |are_followed: bool| -> Result<f64> {
        let mut cluster = Cluster::start()?;
        let birds = cluster.host(run.birds)?;
        let mut recover = Order::Reach(birds.clone());
        if are_followed {
            for nest in 0..HUB {
                let order = Order::Follow { birds: birds.clone(), followers, are_present: false };
                cluster.ask::<()>(nest, &order)?;
            }
            cluster.order_all(|_| Order::Spawn)?;
            recover = Order::AwaitRecovered(followers);
        }
        let begun = Instant::now();
        cluster.kill_hub();
        cluster.order_all(|_| recover.clone())?;
        Ok(begun.elapsed().as_secs_f64())
    };
    let rounds = repeat(run, || Ok((seconds(true)?, seconds(false)?)))?;
    let all = format!("{} followers", thousands(followers * HUB as u64));
    figures.show("seconds until birds without followers answer", median(&rounds, |round| round.1));
    figures.show(&format!("seconds until {all} have a snapshot"), median(&rounds, |round| round.0));
    figures.at_most(
        "the slowest round",
        rounds.iter().map(|round| round.0).fold(0.0, f64::max),
        1.0,
    );
    Ok(())
}

/// The bytes between the nests, until each nest has seen all followers become present.
pub(super) fn presence(run: &Run, figures: &mut Figures) -> Result<()> {
    let mut bytes = |followers: u64| -> Result<f64> {
        let mut cluster = Cluster::start_counted()?;
        let birds = cluster.host(1)?;
        let before = cluster.traffic();
        cluster.order_all(|nest| Order::Follow {
            birds: birds.clone(),
            followers: share(followers, nest),
            are_present: true,
        })?;
        cluster.order_all(|_| Order::Spawn)?;
        cluster.order_all(|_| Order::AwaitPresent { bird: birds[0], names: followers as usize })?;
        let bytes = (cluster.traffic() - before) as f64;
        figures.show(&format!("bytes for {} followers", thousands(followers)), bytes);
        Ok(bytes)
    };
    let (few, many) = (bytes(run.present / 10)?, bytes(run.present)?);
    figures.at_most("the second ÷ the first", many / few, 12.0);
    Ok(())
}

fn follow(cluster: &mut Cluster, side: Side, followers: u64) -> Result<()> {
    cluster.order_all(|nest| match (side, share(followers, nest)) {
        (Side::Flock(id), followers) => {
            Order::Follow { birds: vec![id], followers, are_present: false }
        }
        (Side::Baseline, followers) => Order::FollowBaseline(followers),
    })
}

/// Publishes events, and waits until all followers have them.
fn deliver(cluster: &mut Cluster, side: Side, events: u64, followers: u64) -> Result<()> {
    cluster.ask::<()>(HUB, &Order::Publish(side, events))?;
    cluster.order_all(|nest| Order::AwaitDeliveries(events * share(followers, nest)))
}

fn repeat<T>(run: &Run, mut measure: impl FnMut() -> Result<T>) -> Result<Vec<T>> {
    (0..run.rounds).map(|_| measure()).collect()
}
