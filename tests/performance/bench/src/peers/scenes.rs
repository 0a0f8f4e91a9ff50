//! What the libraries are compared in, and the reference ratios.

/// One way to send messages to another process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scene {
    pub(super) name: &'static str,
    /// Whether the messages are casts, or calls.
    pub(super) casts: bool,
    /// The size of each message's payload.
    pub(super) bytes: usize,
    pub(super) in_flight: usize,
    /// Flock's rate ÷ that of the fastest other library, as in `docs/internals/benchmarks.md`.
    pub(super) reference: f64,
}

/// The smallest payload. Only its calls are also made through the `Router` and a `Recipient`.
pub(super) const SMALL: usize = 64;

pub(super) const SCENES: &[Scene] = &[
    Scene { name: "calls-64", casts: false, bytes: SMALL, in_flight: 256, reference: 1.2 },
    Scene { name: "calls-4k", casts: false, bytes: 4 << 10, in_flight: 256, reference: 1.3 },
    Scene { name: "calls-256k", casts: false, bytes: 256 << 10, in_flight: 4, reference: 1.3 },
    Scene { name: "lone-call", casts: false, bytes: SMALL, in_flight: 1, reference: 1.0 },
    Scene { name: "casts-64", casts: true, bytes: SMALL, in_flight: 256, reference: 2.0 },
    Scene { name: "casts-4k", casts: true, bytes: 4 << 10, in_flight: 256, reference: 0.75 },
    Scene { name: "casts-256k", casts: true, bytes: 256 << 10, in_flight: 4, reference: 1.1 },
];
