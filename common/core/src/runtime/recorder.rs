//! The metrics recorder of a process and its Prometheus text.
mod handles;
mod tables;

use std::{
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};

pub use self::handles::Handles;
pub use self::tables::{TableNames, show_tables};
use self::tables::{TableRecorder, listed};
use crate::runtime::error::{Error, Result};

/// How often histograms are to be folded, so that a process nobody scrapes does not grow.
pub const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Upper bounds in seconds of the buckets of every `…_seconds` histogram.
const SECONDS: &[f64] =
    &[0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0];

static RECORDER: OnceLock<Result<Arc<TableRecorder>>> = OnceLock::new();

/// Installs the recorder on the first call and gives access to it on every call: all nodes of one process share it.
///
/// The handle renders every series, so a process that calls this keeps those of dropped tables too.
///
/// # Errors
/// Another recorder was installed by other means.
pub fn install() -> Result<PrometheusHandle> {
    Ok(shared()?.complete_handle())
}

/// Installs the recorder unless that was done. [`render`] gives its text.
///
/// # Errors
/// As [`install`].
pub fn start() -> Result<()> {
    shared().map(drop)
}

fn shared() -> Result<Arc<TableRecorder>> {
    RECORDER
        .get_or_init(|| {
            let recorder = PrometheusBuilder::new()
                .set_buckets_for_metric(Matcher::Suffix("_seconds".to_string()), SECONDS)
                .map_err(|e| Error::internal(format!("metrics buckets: {e}")))?
                .build_recorder();
            let recorder = Arc::new(TableRecorder::new(recorder));
            metrics::set_global_recorder(Arc::clone(&recorder))
                .map_err(|_| Error::internal("another metrics recorder is installed in this process"))?;
            Ok(recorder)
        })
        .clone()
}

fn installed() -> Option<&'static Arc<TableRecorder>> {
    RECORDER.get()?.as_ref().ok()
}

/// The Prometheus text of the process, without the series of tables that are gone.
#[must_use]
pub fn render() -> String {
    installed().map(|recorder| recorder.render(Some(&listed()))).unwrap_or_default()
}

/// The same once the nodes have stopped, and list no tables.
pub(crate) fn render_last() -> String {
    installed().map(|recorder| recorder.render(None)).unwrap_or_default()
}

/// The duty that folds histograms and removes the series of dropped tables, if the process has a recorder.
pub async fn fold_histograms() {
    while let Some(recorder) = installed() {
        recorder.maintain(&listed(), Instant::now());
        tokio::time::sleep(UPKEEP_INTERVAL).await;
    }
}
