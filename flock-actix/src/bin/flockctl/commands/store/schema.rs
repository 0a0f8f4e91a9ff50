//! `store schema`.

use flock_actix::store::StoreSource;
use flock_actix::store::ddl::Wanted;
use serde_json::json;

use crate::failure::Result;
use crate::output::{self, Output};

pub(super) async fn run(output: &Output, store: StoreSource) -> Result {
    let script = store.pending_ddl(&Wanted::AllMigrations).await?;
    if output.is_json {
        output.json(&json!({ "pending": script.titles(), "sql": script.to_string() }))
    } else {
        output::write(&script.to_string())
    }
}
