//! The code examples in the README and the user documentation, compiled as tests.

macro_rules! pages {
    ($($(#[$when:meta])* $name:ident $path:literal)*) => {
        $($(#[$when])* #[doc = include_str!($path)] struct $name;)*
    };
}

pages! {
    #[cfg(feature = "noise")] Readme "../../README.md"
    Errors "../../docs/reference/errors.md"
    CrateReadme "../README.md"
    Birds "../../docs/start/birds.md"
    #[cfg(feature = "testing")] Methods "../../docs/build/methods.md"
    Durable "../../docs/build/durable.md"
    ExactlyOnce "../../docs/build/exactly-once.md"
    #[cfg(all(feature = "cron", feature = "testing"))] Jobs "../../docs/build/jobs.md"
    #[cfg(feature = "http")] Feeds "../../docs/build/feeds.md"
    #[cfg(feature = "testing")] Views "../../docs/build/views.md"
    OnDemand "../../docs/in-memory/on-demand.md"
    Placement "../../docs/operate/placement.md"
    Reminders "../../docs/in-memory/reminders.md"
    Configuration "../../docs/reference/configuration.md"
    Joining "../../docs/operate/joining.md"
    #[cfg(feature = "http")] LivePage "../../docs/operate/live-page.md"
    #[cfg(all(feature = "http", feature = "otel"))] Watching "../../docs/operate/watching.md"
    Logging "../../docs/operate/logging.md"
    Partitions "../../docs/operate/partitions.md"
    Rebalancing "../../docs/operate/rebalancing.md"
    RollingRestarts "../../docs/operate/rolling-restarts.md"
    #[cfg(all(feature = "noise", feature = "tls"))] Security "../../docs/operate/security.md"
    State "../../docs/in-memory/state.md"
    #[cfg(feature = "testing")] Stores "../../docs/operate/stores.md"
    #[cfg(feature = "testing")] TestingBirds "../../docs/build/testing-birds.md"
}
