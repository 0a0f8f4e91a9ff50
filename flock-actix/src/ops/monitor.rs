//! Reads the state of this nest for operators. Uses `control`, `delivery` and `transport`.
//!
//! - `health`: whether the nest is alive and ready, and what is wrong.
//! - `census` (feature `metrics`): counts birds and calls.
//! - `metrics` (feature `metrics`): the metrics for Prometheus.

#[cfg(feature = "metrics")]
pub(crate) mod census;
pub(crate) mod health;
#[cfg(feature = "metrics")]
pub(crate) mod metrics;
