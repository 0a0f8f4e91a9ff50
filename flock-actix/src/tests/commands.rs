//! Commands from a nest to one instance of a bird.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use flock_proto::{EndWhy, Fence, Suspension};

use crate::cluster::delivery::bird_entry::{BirdEntry, BirdPhase, InstanceHandle};
use crate::cluster::delivery::commands::{Command, Commands};
use crate::tests::fake::{alone, name};

const FENCE: Fence = Fence(7);

fn instance() -> (Arc<BirdEntry>, Commands) {
    let entry = BirdEntry::new(&alone().plane, name("robin"), BirdPhase::Hatching);
    let fence = Arc::new(AtomicU64::new(FENCE.0));
    entry.with(|state| state.begin(InstanceHandle { fence: fence.clone(), checkpoints: None }));
    (entry.clone(), Commands::new(entry, fence))
}

impl Commands {
    async fn next(&mut self) -> Option<Command> {
        std::future::poll_fn(|cx| self.poll(cx)).await
    }
}

fn send(entry: &BirdEntry, command: Command) -> bool {
    entry.with(|state| state.send_command(FENCE, command))
}

#[actix::test]
async fn commands_arrive_in_order_until_the_instance_is_removed() {
    let (entry, mut commands) = instance();
    assert!(send(&entry, Command::Depart(Suspension::Heal)));
    assert!(send(&entry, Command::End(EndWhy::Stopped)));
    assert!(matches!(commands.next().await, Some(Command::Depart(Suspension::Heal))));
    assert!(matches!(commands.next().await, Some(Command::End(EndWhy::Stopped))));
    entry.with(|state| state.remove_instance());
    assert!(commands.next().await.is_none());
}

#[actix::test]
async fn a_command_and_the_removal_of_the_instance_wake_the_task() {
    let (entry, mut commands) = instance();
    let waits = actix_rt::spawn(async move { (commands.next().await, commands.next().await) });
    // Yield, so that the task is already waiting when the command is sent.
    tokio::task::yield_now().await;
    assert!(send(&entry, Command::Depart(Suspension::Heal)));
    tokio::task::yield_now().await;
    entry.with(|state| state.remove_instance());
    let commands = tokio::time::timeout(Duration::from_secs(5), waits).await;
    assert!(
        matches!(commands, Ok(Ok((Some(Command::Depart(Suspension::Heal)), None)))),
        "{commands:?}"
    );
}

#[actix::test]
async fn a_task_that_was_woken_for_another_reason_still_gets_commands() {
    let (entry, mut commands) = instance();
    let waits = actix_rt::spawn(async move { commands.next().await });
    tokio::task::yield_now().await;
    entry.with(|state| state.phase = BirdPhase::Running);
    tokio::task::yield_now().await;
    assert!(send(&entry, Command::Depart(Suspension::Heal)));
    let commands = tokio::time::timeout(Duration::from_secs(5), waits).await;
    assert!(matches!(commands, Ok(Ok(Some(Command::Depart(Suspension::Heal))))), "{commands:?}");
}

#[actix::test]
async fn an_unhandled_end_is_returned_and_later_commands_are_refused() {
    let (entry, commands) = instance();
    assert_eq!(commands.pending_end(), None);
    send(&entry, Command::Merge(Bytes::new().into()));
    send(&entry, Command::End(EndWhy::Duplicate));
    assert_eq!(commands.pending_end(), Some(EndWhy::Duplicate));
    drop(commands);
    assert!(!send(&entry, Command::Depart(Suspension::Heal)));
}

#[actix::test]
async fn an_instance_gets_no_command_for_another_one() {
    let (entry, commands) = instance();
    assert!(!entry.with(|state| state.send_command(Fence(8), Command::Depart(Suspension::Heal))));
    let other = Arc::new(AtomicU64::new(FENCE.0));
    entry.with(|state| state.remove_instance());
    entry.with(|state| state.begin(InstanceHandle { fence: other, checkpoints: None }));
    assert!(send(&entry, Command::End(EndWhy::Stopped)));
    assert_eq!(commands.pending_end(), None);
    drop(commands);
    assert!(
        send(&entry, Command::Depart(Suspension::Heal)),
        "the later instance still accepts commands"
    );
}
