//! The OTLP flags of schedulers and executors.
use std::env;

use ancho_core::otlp::{Export, Flags, Options};

/// The flags of both kinds of node. They have no `env`: each setting has several standard variables.
#[derive(Debug, clap::Args)]
pub(super) struct OtlpArgs {
    /// Export traces and metrics to this OpenTelemetry collector, as http://collector:4318; off by default. The standard
    /// OTEL_* variables apply, such as OTEL_EXPORTER_OTLP_ENDPOINT
    #[arg(long, value_name = "URL")]
    otlp_endpoint: Option<String>,
    /// Protocol of the collector; by default grpc for port 4317, and otherwise http/protobuf
    #[arg(long, value_name = "NAME", value_parser = ["grpc", "http/protobuf"])]
    otlp_protocol: Option<String>,
}

impl OtlpArgs {
    /// Starts the export if there is an endpoint.
    pub(super) fn start(&self, role: &str) -> anyhow::Result<Export> {
        let flags = Flags { endpoint: self.otlp_endpoint.as_deref(), protocol: self.otlp_protocol.as_deref() };
        let started = Options::read(flags, &|name: &str| env::var(name).ok())
            .and_then(|options| options.map(|options| Export::start(options, role)).transpose());
        match started {
            Ok(export) => Ok(export.unwrap_or_default()),
            // The variables may be meant for other programs, so they alone must not keep a node from starting.
            Err(error) if flags.endpoint.is_none() => {
                tracing::warn!("OTLP export is off: {}", error.message);
                Ok(Export::default())
            }
            Err(error) => Err(error.into()),
        }
    }
}
