//! Keep-alive frames for idle data links.

use std::time::Duration;

use crate::base::runtime::lock;
use crate::cluster::transport::LinkConfig;
use crate::cluster::transport::tests::fixture::{TestNest, data, nest_with, until};

async fn nest(name: &str, id: u64, keep_alive: Duration) -> TestNest {
    nest_with("canaries", name, id, LinkConfig { keep_alive, ..LinkConfig::default() }).await
}

#[tokio::test]
async fn either_end_sends_keep_alive_frames_over_an_idle_data_link() {
    let (soon, never) = (Duration::from_millis(100), Duration::from_secs(1000));
    for (of_a, of_b) in [(soon, never), (never, soon)] {
        let (a, b) = (nest("a", 1, of_a).await, nest("b", 2, of_b).await);
        a.data_link(&b).append(&data("opens the link"), &[]).unwrap();
        until(|| lock(&b.recorded.frames).len() == 1).await;
        a.links.keep_alive();
        b.links.keep_alive();
        let (sender, receiver) = if of_a == soon { (&a, &b) } else { (&b, &a) };
        let writes = || sender.links.written.read()[0];
        let before = writes();
        until(|| writes() > before + 1).await;
        assert_eq!(lock(&a.recorded.frames).len() + lock(&b.recorded.frames).len(), 1);
        assert_eq!(receiver.links.counts.read(), [0; 4], "the frames count as no error");
    }
}
