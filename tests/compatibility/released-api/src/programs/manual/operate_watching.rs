mod block_1 {
    use opentelemetry::trace::TracerProvider;
    use opentelemetry_sdk::trace::{SdkTracerProvider, SpanExporter};
    use tracing_subscriber::{EnvFilter, prelude::*};

    fn trace_to(exporter: impl SpanExporter + 'static) {
        let provider = SdkTracerProvider::builder().with_batch_exporter(exporter).build();
        tracing_subscriber::registry()
            .with(EnvFilter::new("info,flock_actix::spans=debug"))
            .with(tracing_opentelemetry::layer().with_tracer(provider.tracer("shop")))
            .init();
    }
}
