//! The assistant: a job that streams a model's answer to its room.

use std::time::Duration;

use flock_actix::jobs::{Attempt, AttemptError, CheckpointType, Job, JobPolicy};
use serde::{Deserialize, Serialize};

use super::model::Completion;

const MAX_ANSWER_CHARS: usize = 1000;

#[derive(Serialize, Deserialize)]
pub(crate) struct Answer {
    pub(crate) question: String,
}

impl Job for Answer {
    type Output = String;

    const CHECKPOINT: CheckpointType = CheckpointType::of::<String>();
    const POLICY: JobPolicy = JobPolicy::new()
        .at_once_in_flock(4)
        .at_once_per_key(1) // without a `limit_key`, each room is a key
        .timeout(Duration::from_secs(20)) // the longest silence of the model
        .attempts(3);

    async fn run(self, attempt: Attempt) -> Result<String, AttemptError> {
        let mut text: String = attempt.last_checkpoint()?.unwrap_or_default();
        attempt.report(text.clone()).await?; // where this attempt begins
        let mut completion = Completion::of(&self.question, &text);
        while let Some(token) = completion.next_token().await {
            if text.chars().count() + token.chars().count() > MAX_ANSWER_CHARS {
                break;
            }
            text += &token;
            let ends_sentence = token.trim_end().ends_with(['.', '?', '!']);
            attempt.report(token).await?; // isn't stored
            if ends_sentence {
                attempt.checkpoint(&text).await?; // costs a commit
            }
        }
        Ok(text)
    }
}
