mod block_1 {
    use flock_actix::jobs::{Attempt, AttemptError, CheckpointType, Done, Job, JobProgress};
    use flock_actix::prelude::*;
    use flock_actix::testing::TestFlock;
    use serde::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize)]
    struct Answer { prompt: String }

    impl Job for Answer {
        type Output = String;
        const CHECKPOINT: CheckpointType = CheckpointType::of::<String>();

        async fn run(self, attempt: Attempt) -> Result<String, AttemptError> {
            let mut text: String = attempt.last_checkpoint()?.unwrap_or_default();
            attempt.report(&text).await?; // where this attempt begins
            // A real job asks its model to continue `text`.
            for token in "One. Two words.".split_inclusive(' ').skip(text.split_whitespace().count()) {
                text += token;
                attempt.report(token).await?;
                if token.contains('.') {
                    attempt.checkpoint(&text).await?;
                }
            }
            Ok(text)
        }
    }

    #[derive(Serialize, Deserialize)]
    enum ChatEvent { Replace(String), Append(String), Ended(Result<String, String>) }

    #[derive(Hatch)]
    struct Chat {
        answer: Stored<Option<Result<String, String>>>,
        #[hatch(default)]
        draft: Option<String>, // isn't stored
        feed: Feed<Self>,
    }

    impl Publishes for Chat {
        type Event = ChatEvent;
        type Presence = ();
    }

    #[species("chat", id = u64)]
    impl Chat {
        pub fn ask(&mut self, prompt: String) -> Result<(), MethodError> {
            *self.answer.write() = None;
            self.draft = None;
            self.answer.run("answer", Answer { prompt })?;
            Ok(())
        }

        fn token(&mut self, progress: JobProgress<Answer, String>) {
            if progress.is_first { // a new attempt takes all followers back to its checkpoint
                self.draft = Some(progress.value.clone());
                self.feed.publish(&ChatEvent::Replace(progress.value));
            } else {
                *self.draft.get_or_insert_default() += &progress.value;
                self.feed.publish(&ChatEvent::Append(progress.value));
            }
        }

        fn answered(&mut self, done: Done<Answer>) {
            let outcome = done.result.map_err(|failure| failure.why);
            self.feed.publish(&ChatEvent::Ended(outcome.clone()));
            *self.answer.write() = Some(outcome);
        }

        /// What a follower gets when it joins. After a move, the checkpoint stands in for the draft.
        pub fn snapshot(&self) -> Result<ChatEvent, MethodError> {
            Ok(match (&*self.answer.read(), &self.draft) {
                (Some(outcome), _) => ChatEvent::Ended(outcome.clone()),
                (None, Some(draft)) => ChatEvent::Replace(draft.clone()),
                (None, None) => ChatEvent::Replace(self.answer.job_checkpoint("answer")?.unwrap_or_default()),
            })
        }

        pub fn outcome(&self) -> Option<Result<String, String>> {
            self.answer.read().clone()
        }
    }

    #[actix::main]
    async fn main() -> anyhow::Result<()> {
        let nests = TestFlock::with(1, |nest| nest.species::<Chat>()).await;
        let chat = nests.nest(0).by_id::<Chat>(1)?;
        chat.ask("Count.".into()).await??;
        let answer = chat.outcome().until_some().await?;
        assert_eq!(answer.as_deref(), Ok("One. Two words."));
        Ok(())
    }

    #[test]
    fn runs() -> impl std::process::Termination {
        main()
    }
}

mod block_2 {
    use std::time::Duration;

    use flock_actix::jobs::{Attempt, AttemptError, Job, JobPolicy};

    #[derive(serde::Serialize, serde::Deserialize)]
    struct Summarise { tenant: String, text: String }

    impl Job for Summarise {
        type Output = String;

        const POLICY: JobPolicy = JobPolicy::new().at_once_per_key(3).rate(20, Duration::from_secs(1));

        fn limit_key(&self) -> Option<String> {
            Some(self.tenant.clone())
        }

        async fn run(self, _: Attempt) -> Result<String, AttemptError> {
            let status = 429; // of your request to the provider
            if status == 429 {
                return Err(AttemptError::not_now(Duration::from_secs(30), "the provider is busy"));
            }
            Ok("a summary".into())
        }
    }
}
