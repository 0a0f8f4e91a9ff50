//! A mock of a language model. Replace it with the client of a real one.

use std::collections::VecDeque;
use std::time::Duration;

/// The tokens of one answer.
pub(crate) struct Completion(VecDeque<String>);

impl Completion {
    /// Asks the model to go on with an answer that begins with `so_far`.
    pub(crate) fn of(question: &str, so_far: &str) -> Self {
        let answer = format!(
            "I am only a mock model. You have asked: “{question}” I can't tell, but I can take my \
             time. Open this room in another window, and it catches up with me. Kill the nest of \
             this room, and I go on from my last full sentence."
        );
        let rest = answer.strip_prefix(so_far).unwrap_or_default();
        Self(rest.split_inclusive(' ').map(str::to_owned).collect())
    }

    pub(crate) async fn next_token(&mut self) -> Option<String> {
        tokio::time::sleep(time_per_token()).await;
        self.0.pop_front()
    }
}

fn time_per_token() -> Duration {
    let millis = std::env::var("CHAT_TOKEN_MS").ok().and_then(|value| value.parse().ok());
    Duration::from_millis(millis.unwrap_or(80))
}
