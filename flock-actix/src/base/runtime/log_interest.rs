//! Asks whether the `tracing` subscriber may want a module's debug output.
//!
//! Don't use `tracing::enabled!` or `span_enabled!` for this. A per-layer filter of
//! `tracing-subscriber` stores its answer to these macros, and applies it to the thread's next
//! event. If the answer was "disabled", the layer drops that event, whatever its level or source.

/// False if the subscriber rejects all debug-level spans or events with this target. The first
/// argument is `SPAN` or `EVENT`. Returns true if the subscriber's filter is dynamic.
macro_rules! may_want_debug {
    ($kind:ident, $target:expr) => {{
        use tracing_core::callsite::DefaultCallsite;
        use tracing_core::{Kind, Level, Metadata};

        static CALLSITE: DefaultCallsite = DefaultCallsite::new(&METADATA);
        static METADATA: Metadata<'static> = tracing_core::metadata! {
            name: "interest",
            target: $target,
            level: Level::DEBUG,
            fields: &[],
            callsite: &CALLSITE,
            kind: Kind::$kind.hint(),
        };
        tracing::level_enabled!(Level::DEBUG) && !CALLSITE.interest().is_never()
    }};
}

pub(crate) use may_want_debug;

/// Logs a warning about a lost message or state. Without a `tracing` subscriber, it goes to standard error.
macro_rules! warn_of_loss {
    ($($text:tt)+) => {
        if tracing::dispatcher::get_default(|it| it.is::<tracing::subscriber::NoSubscriber>()) {
            // This panics if standard error is closed.
            let _ = $crate::base::runtime::panics::caught(|| eprintln!("flock: {}", format_args!($($text)+)));
        } else {
            tracing::warn!($($text)+);
        }
    };
}

pub(crate) use warn_of_loss;
