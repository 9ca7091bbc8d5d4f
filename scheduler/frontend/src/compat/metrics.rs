//! The released way to get a handle of the metrics recorder.
use ancho_core::error::Result;
use metrics_exporter_prometheus::PrometheusHandle;

use crate::metrics::start_recorder;

/// The recorder of this process, which all its nodes share, with what is counted here described.
///
/// # Errors
/// Another recorder was installed by other means.
pub fn install_recorder() -> Result<PrometheusHandle> {
    start_recorder()?;
    ancho_core::recorder::install()
}
