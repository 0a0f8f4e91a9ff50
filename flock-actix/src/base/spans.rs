//! The `tracing` spans of Flock, and how a trace continues on another nest.
//!
//! All spans have the level `DEBUG`, and their target is this module. If the level were `INFO`,
//! every program with default log settings would pay for two spans per call.
//!
//! | span | what it covers | fields |
//! |---|---|---|
//! | `flock.call` | a call, until the caller has the outcome | `bird`, `species`, `message_type`, `outcome` |
//! | `flock.cast` | sending a message that has no answer | `bird`, `species`, `message_type` |
//! | `flock.handle` | a handler, until its answer is ready. Its parent is `flock.call`, `flock.reminder` or `flock.inbox`. With the feature `otel`, the parent can also be `flock.cast`. | `nest`, `bird`, `species`, `message_type` |
//! | `flock.reminder` | one firing of a reminder, until its handler has finished | `bird`, `reminder`, `outcome` |
//! | `flock.inbox` | one attempt to deliver a row of the inbox | `bird`, `method`, `row`, `outcome` |
//! | `flock.hatch` | one attempt to hatch a bird | `nest`, `bird`, `species`, `attempt`, `outcome` |
//! | `flock.transaction` | a transaction with all its attempts. Its calls are below it. | `operation`, `bird`, `birds`, `outcome` |
//! | `flock.job` | one attempt at a job. It is in the trace of the call that has started the job, also after a restart. | `bird`, `job`, `attempt`, `outcome` |
//! | `flock.move` | a hand-over, until the new nest accepts the bird | `nest`, `bird`, `reason`, `to` |
//! | `flock.join` | `Builder::join` | `flock`, `nest`, `outcome` |
//!
//! A trace can break off in two cases:
//!
//! - Flock has to send a call again by another route, for example because its bird has moved. The
//!   handler's span then lacks its parent.
//! - A hand-written actix handler returns an `AtomicResponse`. Its future runs outside the span, unless
//!   you add `.in_current_span()` to that future.

use bytes::Bytes;
use flock_proto::wire::TraceContext;
use flock_proto::{BirdName, NestName};
use tracing::field::Empty;
use tracing::{Level, Span, debug_span};

use crate::base::runtime::log_interest::may_want_debug;

/// Users name this in their filters, so it must not follow the module's path.
const TARGET: &str = "flock_actix::spans";

/// A job drops a longer `tracestate`.
const MAX_STORED_STATE: usize = 512;

/// Whether the subscriber may want Flock's spans.
#[inline(always)]
pub(crate) fn are_on() -> bool {
    #[cold]
    fn is_target_on() -> bool {
        may_want_debug!(SPAN, TARGET)
    }
    tracing::level_enabled!(Level::DEBUG) && is_target_on()
}

/// The caller's span. It travels with a message, and becomes the parent of the handler's span.
#[derive(Debug)]
pub(crate) enum Parent {
    /// A call from this process. Its span stays open until the handler has finished.
    Local(Span),
    /// A message from another nest, or a cast. A cast's span is closed without waiting for the
    /// handler. Otherwise an endless chain of casts would keep all of its spans open.
    Detached(TraceContext),
}

impl Parent {
    /// The current span, if spans are on.
    pub(crate) fn current() -> Option<Self> {
        are_on().then(|| Self::Local(Span::current()))
    }

    /// The context to send to another nest. `None` if the span isn't part of an OpenTelemetry trace.
    pub(crate) fn context(&self) -> Option<TraceContext> {
        match self {
            Self::Detached(context) => Some(context.clone()),
            #[cfg(feature = "otel")]
            Self::Local(span) => otel::context_of(span),
            #[cfg(not(feature = "otel"))]
            Self::Local(_) => None,
        }
    }
}

#[cold]
pub(crate) fn call(bird: &BirdName, species: &str, message_type: &str) -> Span {
    debug_span!(
        target: TARGET, "flock.call",
        bird = bird.as_str(),
        species,
        message_type,
        outcome = Empty,
        otel.kind = "client",
        otel.status_code = Empty
    )
}

#[cold]
pub(crate) fn cast(bird: &BirdName, species: &str, message_type: &str) -> Option<Parent> {
    let bird = bird.as_str();
    let span = debug_span!(target: TARGET, "flock.cast", bird, species, message_type, otel.kind = "producer");
    Parent::Local(span).context().map(Parent::Detached)
}

pub(crate) fn handler(
    parent: Option<&Parent>,
    nest: &NestName,
    bird: &BirdName,
    species: &str,
    message_type: &str,
) -> Span {
    let local = if let Some(Parent::Local(span)) = parent { span.id() } else { None };
    let (nest, bird) = (nest.as_str(), bird.as_str());
    let span = debug_span!(target: TARGET, parent: local, "flock.handle", nest, bird, species, message_type, otel.kind = "server");
    #[cfg(feature = "otel")]
    if let Some(Parent::Detached(context)) = parent {
        otel::set_parent(&span, context);
    }
    span
}

/// The current span in the form that a job stores: the ids of trace and span, the flags, and
/// `tracestate`. `None` if it isn't part of an OpenTelemetry trace.
pub(crate) fn current() -> Option<Bytes> {
    let TraceContext { trace, span, flags, state } = Parent::current()?.context()?;
    let state = if state.len() <= MAX_STORED_STATE { state.as_bytes() } else { &[] };
    Some([&trace[..], &span, &[flags], state].concat().into())
}

fn stored_parent(stored: Option<&Bytes>) -> Option<Parent> {
    let (trace, rest) = stored?.split_first_chunk()?;
    let (span, rest) = rest.split_first_chunk()?;
    let (flags, state) = rest.split_first()?;
    let state = String::from_utf8_lossy(state).into_owned();
    Some(Parent::Detached(TraceContext { trace: *trace, span: *span, flags: *flags, state }))
}

/// The span of an attempt at a job, below the one that has started the job.
#[cfg_attr(not(feature = "otel"), expect(unused_variables, reason = "no span is stored"))]
pub(crate) fn attempt(parent: Option<&Bytes>, bird: &BirdName, job: &str, attempt: u32) -> Span {
    let span = debug_span!(
        target: TARGET, parent: None,
        "flock.job",
        bird = bird.as_str(),
        job,
        attempt,
        outcome = Empty,
        otel.status_code = Empty
    );
    #[cfg(feature = "otel")]
    if let Some(Parent::Detached(context)) = stored_parent(parent) {
        otel::set_parent(&span, &context);
    }
    span
}

/// The span of a method that a transaction calls, or that takes a job's result. `parent` is from [`current`].
pub(crate) fn result(
    parent: Option<&Bytes>,
    (nest, bird): (&NestName, &BirdName),
    species: &str,
    message_type: &str,
) -> Span {
    let span = || handler(stored_parent(parent).as_ref(), nest, bird, species, message_type);
    if are_on() { span() } else { Span::none() }
}

pub(crate) fn reminder(bird: &BirdName, reminder: &str) -> Span {
    debug_span!(
        target: TARGET, parent: None,
        "flock.reminder",
        bird = bird.as_str(),
        reminder,
        outcome = Empty,
        otel.status_code = Empty
    )
}

pub(crate) fn inbox_row(bird: &str, method: &str, row: i64) -> Span {
    debug_span!(
        target: TARGET, parent: None,
        "flock.inbox",
        bird,
        method,
        row,
        outcome = Empty,
        otel.kind = "consumer",
        otel.status_code = Empty
    )
}

/// `bird` is the one on which the transaction was begun.
pub(crate) fn transaction(operation: &str, bird: &BirdName, birds: usize) -> Span {
    debug_span!(
        target: TARGET, "flock.transaction",
        operation,
        bird = bird.as_str(),
        birds,
        outcome = Empty,
        otel.status_code = Empty
    )
}

pub(crate) fn hatch(nest: &NestName, bird: &BirdName, species: &str, attempt: u32) -> Span {
    let (nest, bird) = (nest.as_str(), bird.as_str());
    debug_span!(
        target: TARGET, "flock.hatch",
        nest,
        bird,
        species,
        attempt,
        outcome = Empty,
        otel.status_code = Empty
    )
}

pub(crate) fn hand_over(nest: &NestName, bird: &BirdName, reason: &str) -> Span {
    debug_span!(target: TARGET, "flock.move", nest = nest.as_str(), bird = bird.as_str(), reason, to = Empty)
}

pub(crate) fn join(flock: &str, nest: Option<&str>) -> Span {
    debug_span!(target: TARGET, "flock.join", flock, nest, outcome = Empty, otel.status_code = Empty)
}

/// Records the outcome of a span that has this field. `failure` is `None` after a success.
pub(crate) fn finish(span: &Span, failure: Option<&str>) {
    span.record("outcome", failure.unwrap_or("ok"));
    if failure.is_some() {
        span.record("otel.status_code", "error");
    }
}

#[cfg(feature = "otel")]
mod otel {
    use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId};
    use tracing_opentelemetry::OpenTelemetrySpanExt;

    use super::{Span, TraceContext};

    pub(super) fn context_of(span: &Span) -> Option<TraceContext> {
        let context = span.context().span().span_context().clone();
        context.is_valid().then(|| TraceContext {
            trace: context.trace_id().to_bytes(),
            span: context.span_id().to_bytes(),
            flags: context.trace_flags().to_u8(),
            state: context.trace_state().header(),
        })
    }

    pub(super) fn set_parent(span: &Span, parent: &TraceContext) {
        let (trace, id) = (TraceId::from_bytes(parent.trace), SpanId::from_bytes(parent.span));
        let state = parent.state.parse().unwrap_or_default();
        let parent = SpanContext::new(trace, id, TraceFlags::new(parent.flags), true, state);
        // Ignore the error: it means that the subscriber has no OpenTelemetry layer, so the parent
        // doesn't matter.
        let _ = span.set_parent(opentelemetry::Context::new().with_remote_span_context(parent));
    }
}
