//! Fuzz target: the messages that a browser sends over a WebSocket.
#![no_main]

use flock_actix::testing::decoders::socket_message;
use flock_fuzz::within;
use libfuzzer_sys::fuzz_target;
use serde::de::IgnoredAny;
use serde_json::Value;

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

fuzz_target!(|text: &[u8]| {
    // Apart from the user's value, only the id and an error's text need memory.
    within(8 * text.len() + (4 << 10), || socket_message::<IgnoredAny>(text));
    let Some((id, body)) = socket_message::<Value>(text) else { return };
    if let Some(id) = &id {
        // The id goes into a key and into the acknowledgement as it is.
        assert!((1..=40).contains(&id.len()) && !id.contains('/'), "{id:?}");
        assert_eq!(Value::from(id.as_str()).to_string(), format!("\"{id}\""));
    }
    assert!(body.as_ref().map_or(0, depth) <= 32);
});
