//! The code examples in the README and the user documentation, compiled as tests.

macro_rules! pages {
    ($($(#[$when:meta])* $name:ident $path:literal)*) => {
        $($(#[$when])* #[doc = include_str!($path)] struct $name;)*
    };
}

pages! {
    #[cfg(feature = "noise")] Readme "../../README.md"
    Errors "../../docs/errors.md"
    CrateReadme "../README.md"
    Birds "../../docs/birds.md"
    #[cfg(feature = "testing")] Methods "../../docs/methods.md"
    Durable "../../docs/durable.md"
    ExactlyOnce "../../docs/exactly-once.md"
    #[cfg(all(feature = "cron", feature = "testing"))] Jobs "../../docs/jobs.md"
    #[cfg(feature = "http")] Feeds "../../docs/feeds.md"
    #[cfg(feature = "testing")] Views "../../docs/views.md"
    OnDemand "../../docs/on-demand.md"
    Placement "../../docs/placement.md"
    Reminders "../../docs/reminders.md"
    Configuration "../../docs/configuration.md"
    Joining "../../docs/joining.md"
    #[cfg(feature = "http")] LivePage "../../docs/live-page.md"
    #[cfg(all(feature = "http", feature = "otel"))] Watching "../../docs/watching.md"
    Logging "../../docs/logging.md"
    Partitions "../../docs/partitions.md"
    Rebalancing "../../docs/rebalancing.md"
    RollingRestarts "../../docs/rolling-restarts.md"
    #[cfg(all(feature = "noise", feature = "tls"))] Security "../../docs/security.md"
    State "../../docs/state.md"
    #[cfg(feature = "testing")] Stores "../../docs/stores.md"
    #[cfg(feature = "testing")] TestingBirds "../../docs/testing-birds.md"
}
