//! The code examples in the README and the user documentation, compiled as tests.

macro_rules! pages {
    ($($(#[$when:meta])* $name:ident $path:literal)*) => {
        $($(#[$when])* #[doc = include_str!($path)] struct $name;)*
    };
}

pages! {
    #[cfg(feature = "noise")] Readme "../../README.md"
    CrateReadme "../README.md"
    ActorsPorting "../../docs/actors/porting.md"
    ActorsGroups "../../docs/actors/groups.md"
    ActorsOnDemand "../../docs/actors/on-demand.md"
    ActorsTimers "../../docs/actors/timers.md"
    ActorsRecipes "../../docs/actors/recipes.md"
    #[cfg(feature = "testing")] ActorsTesting "../../docs/actors/testing.md"
    DurableFromPlain "../../docs/durable/from-plain.md"
    DurableMethods "../../docs/durable/methods.md"
    #[cfg(feature = "cron")] DurableReminders "../../docs/durable/reminders.md"
    DurableOutbox "../../docs/durable/outbox.md"
    #[cfg(feature = "testing")] DurableJobs "../../docs/durable/jobs.md"
    DurableTransactions "../../docs/durable/transactions.md"
    #[cfg(feature = "testing")] DurableProgress "../../docs/durable/progress.md"
    #[cfg(feature = "testing")] DurableTables "../../docs/durable/tables.md"
    #[cfg(feature = "testing")] DurableLogs "../../docs/durable/logs.md"
    #[cfg(feature = "testing")] DurableInbox "../../docs/durable/inbox.md"
    DurableReleases "../../docs/durable/releases.md"
    #[cfg(all(feature = "http", feature = "otel"))] StarterTraces "../../examples/starter/operations/traces.md"
    ReferenceConfiguration "../../docs/reference/configuration.md"
}
