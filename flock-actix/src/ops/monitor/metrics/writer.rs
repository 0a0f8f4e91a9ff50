//! Writes metrics with the prefix `flock_`. A metric with labels is passed as `rows`: one row per
//! time series, with its label values and its current value.

use std::fmt;

use flock_proto::Histogram;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, MetricEncoder, NoLabelSet,
};
use prometheus_client::metrics::MetricType;

pub(super) struct Writer<'a>(pub(super) DescriptorEncoder<'a>);

impl Writer<'_> {
    pub(super) fn gauge(
        &mut self,
        name: &str,
        help: &str,
        value: impl EncodeGaugeValue,
    ) -> fmt::Result {
        self.gauges(name, help, [], [([], value)])
    }

    pub(super) fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        self.counters(name, help, [], [([], value)])
    }

    pub(super) fn gauges<'a, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        labels: [&str; N],
        rows: impl IntoIterator<Item = ([&'a str; N], impl EncodeGaugeValue)>,
    ) -> fmt::Result {
        let rows = &mut rows.into_iter();
        self.family((name, help, MetricType::Gauge), labels, rows, |to, value| {
            to.encode_gauge(&value)
        })
    }

    pub(super) fn counters<'a, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        labels: [&str; N],
        rows: impl IntoIterator<Item = ([&'a str; N], impl EncodeCounterValue)>,
    ) -> fmt::Result {
        let rows = &mut rows.into_iter();
        self.family((name, help, MetricType::Counter), labels, rows, |to, count| {
            to.encode_counter::<NoLabelSet, _, u64>(&count, None)
        })
    }

    pub(super) fn histograms<'a, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        labels: [&str; N],
        rows: impl IntoIterator<Item = ([&'a str; N], Histogram)>,
    ) -> fmt::Result {
        let rows = &mut rows.into_iter();
        self.family((name, help, MetricType::Histogram), labels, rows, histogram::<1>)
    }

    /// Like [`Self::histograms`], with a fifth of the buckets, for a metric with many rows.
    pub(super) fn coarse_histograms<'a, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        labels: [&str; N],
        rows: impl IntoIterator<Item = ([&'a str; N], Histogram)>,
    ) -> fmt::Result {
        let rows = &mut rows.into_iter();
        self.family((name, help, MetricType::Histogram), labels, rows, histogram::<5>)
    }

    fn family<'a, T, const N: usize>(
        &mut self,
        (name, help, kind): (&str, &str, MetricType),
        labels: [&str; N],
        rows: &mut dyn Iterator<Item = ([&'a str; N], T)>,
        write: fn(&mut MetricEncoder<'_>, T) -> fmt::Result,
    ) -> fmt::Result {
        let name = format!("flock_{name}");
        let mut family = self.0.encode_descriptor(&name, help, None, kind)?;
        for (values, value) in rows {
            if N == 0 {
                write(&mut family, value)?;
            } else {
                let labels: Vec<_> = labels.into_iter().zip(values).collect();
                write(&mut family.encode_family(&labels)?, value)?;
            }
        }
        Ok(())
    }
}

/// Writes every `STEP`th bucket and the last one. Each includes the skipped buckets below it.
fn histogram<const STEP: usize>(to: &mut MetricEncoder<'_>, times: Histogram) -> fmt::Result {
    let (mut buckets, mut count) = (Vec::new(), 0);
    for (at, (bound, more)) in times.buckets().enumerate() {
        count += more;
        if at % STEP == 0 || bound.is_infinite() {
            buckets.push((bound, std::mem::take(&mut count)));
        }
    }
    to.encode_histogram::<NoLabelSet>(times.sum().as_secs_f64(), times.count(), &buckets, None)
}
