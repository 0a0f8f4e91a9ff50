//! The baseline for the instructions that `cargo measure durable` counts.

#[path = "../../../../bench/src/bin/counted-calls/calls.rs"]
mod calls;

#[actix::main]
async fn main() -> anyhow::Result<()> {
    let (scene, count) = calls::arguments()?;
    calls::play(&scene, count).await
}
