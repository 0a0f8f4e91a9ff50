//! A nest of the fleet.

#[actix::main]
async fn main() -> anyhow::Result<()> {
    flock_tests::fleet::nest_program::run().await
}
