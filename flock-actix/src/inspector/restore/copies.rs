//! Lists the kept copies of a bird.

use flock_proto::BirdName;
use serde_json::{Value, json};

use crate::durable::copies::read::{Copies, Listed};
use crate::durable::copies::{Part, Reason};
use crate::error::RequestError;
use crate::inspector::restore::request::Refusal;
use crate::inspector::{Inspector, stored};
use crate::store::Capabilities;

/// The newest copies come with their state and their first entries. The others are only named.
const WITH_VALUES: usize = 10;
const ENTRIES: usize = 10;

const LISTED: usize = 1000;

impl Inspector {
    /// `with_values` says whether the client may see them.
    pub(crate) async fn copies(&self, name: BirdName, with_values: bool) -> Result<Value, Refusal> {
        self.beside(|plane, storage| async move {
            let capabilities = storage.store.capabilities();
            capabilities.require(Capabilities::COPIES).map_err(RequestError::StoreLacks)?;
            let row = storage.patiently(|| storage.reads.preview(&name)).await?;
            let species = row.ok_or(RequestError::NoSuchBird)?.row.species;
            let withheld = stored::why_withheld(&plane, &species, with_values);
            let copies = Copies { storage: &storage, name: &name };
            let (all, mut shown) = (copies.list().await?, Vec::new());
            for copy in all.iter().take(LISTED) {
                let mut listed = describe(copy, storage.system_time());
                if withheld.is_none() && shown.len() < WITH_VALUES {
                    add_values(&mut listed, copies.parts(copy.id, ENTRIES + 1).await?);
                }
                shown.push(listed);
            }
            Ok(json!({ "copies": shown, "more": all.len() > LISTED, "withheld": withheld }))
        })
        .await
    }
}

fn describe(Listed { id, head, expires_in }: &Listed, now: i64) -> Value {
    let reason = match head.reason {
        Reason::Upgrade { from, to, .. } => format!("upgrade from version {from} to {to}"),
        Reason::ChangedType => "dropped field or upgraded entry".into(),
        Reason::Restore => "restore".into(),
    };
    let expires_ms = now.unsigned_abs() / 1000 + expires_in.as_millis() as u64;
    json!({ "id": id.to_string(), "made_ms": head.made_at / 1000, "expires_ms": expires_ms, "reason": reason })
}

fn add_values(copy: &mut Value, parts: Vec<Part>) {
    let mut entries = Vec::new();
    for part in parts {
        match part {
            Part::State(Some(state)) => {
                copy["state"] = stored::part(&state.value, stored::MAX_STATE)
            }
            Part::Entry(key, Some(value)) => entries.push(stored::entry(&(key, value))),
            _ => {}
        }
    }
    copy["more_entries"] = (entries.len() > ENTRIES).into();
    entries.truncate(ENTRIES);
    copy["entries"] = entries.into();
}
