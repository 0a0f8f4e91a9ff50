//! Warns of integers in JSON that JavaScript rounds.
//!
//! Flock leaves them as they are. As texts or `BigInt`s they would break the clients in other languages, and
//! the pages that need no exact value, such as that of a time in nanoseconds.

use std::any::type_name;
use std::io::Write as _;
use std::sync::Mutex;

use tracing::subscriber::NoSubscriber;

use crate::base::runtime::lock;

/// The digits of JavaScript's `Number.MAX_SAFE_INTEGER`, which is 2^53 - 1.
const MAX_SAFE: &[u8] = b"9007199254740991";

/// The names of the types that this process has warned of.
static WARNED: Mutex<Vec<&str>> = Mutex::new(Vec::new());

/// Warns once for each `T`, which is the user's type in this valid JSON.
pub(super) fn check<T: ?Sized>(json: &[u8]) {
    if has_large_integer(json) {
        warn_once(type_name::<T>());
    }
}

#[cold]
fn warn_once(type_name: &'static str) {
    {
        let mut warned = lock(&WARNED);
        if warned.contains(&type_name) {
            return;
        }
        warned.push(type_name);
    }
    let warning = format!(
        "the JSON of `{type_name}` has an integer of 2^53 or more, which JavaScript rounds, so a page \
         can take one id for another; make such a field a `String`, or let serde write and read it as one"
    );
    tracing::warn!(target: "flock_actix::web", "{warning}");
    // Without a subscriber for `tracing`, nobody would see the warning.
    if tracing::dispatcher::get_default(|dispatch| dispatch.is::<NoSubscriber>()) {
        let _ = writeln!(std::io::stderr(), "{warning}");
    }
}

/// A float doesn't count, because it arrives as it is. serde writes each with a point or an exponent.
fn has_large_integer(mut json: &[u8]) -> bool {
    while let [first, rest @ ..] = json {
        json = match first {
            b'"' => after_text(rest),
            b'0'..=b'9' => {
                let is_part = |byte: &&u8| byte.is_ascii_digit() || b".eE+-".contains(byte);
                let (number, rest) = json.split_at(json.iter().take_while(is_part).count());
                let is_large = (number.len(), number) > (MAX_SAFE.len(), MAX_SAFE);
                if is_large && number.iter().all(u8::is_ascii_digit) {
                    return true;
                }
                rest
            }
            _ => rest,
        };
    }
    false
}

/// Skips a text whose opening quote is gone.
const fn after_text(mut json: &[u8]) -> &[u8] {
    loop {
        json = match json {
            [] => return json,
            [b'"', rest @ ..] => return rest,
            [b'\\', _, rest @ ..] | [_, rest @ ..] => rest,
        };
    }
}
