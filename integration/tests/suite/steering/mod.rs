//! Watching and stopping queries, admission control, telemetry and the console.
mod console;
mod otlp;
mod queries;
