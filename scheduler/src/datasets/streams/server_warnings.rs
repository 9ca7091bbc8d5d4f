//! What `apply` and `follow` say about the settings of the servers that they are going to follow.
use std::time::Duration;

use ancho_core::{
    source::remote::Remote,
    spec::{CatalogSpec, DatasetSpec},
};
use tokio::time::{Instant, timeout_at};

/// For all servers together.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A server that cannot be asked is skipped: its datasets report that.
pub(crate) async fn server_warnings(datasets: &[DatasetSpec], catalogs: &[CatalogSpec]) -> Vec<String> {
    let (deadline, mut warnings) = (Instant::now() + TIMEOUT, Vec::new());
    for remote in servers(datasets, catalogs) {
        let Ok(source) = ancho_sources::catalog(&remote) else { continue };
        if let Ok(Ok(found)) = timeout_at(deadline, source.warnings()).await {
            warnings.extend(found);
        }
    }
    warnings.sort();
    warnings.dedup();
    warnings
}

/// One streamed source for each set of parameters.
fn servers(datasets: &[DatasetSpec], catalogs: &[CatalogSpec]) -> Vec<Remote> {
    let templates: Vec<DatasetSpec> = catalogs.iter().filter_map(|catalog| catalog.template().ok()).collect();
    let streamed = datasets.iter().chain(&templates).filter(|spec| spec.is_streamed());
    let mut servers: Vec<Remote> = Vec::new();
    for remote in streamed.filter_map(|spec| spec.source.remote()) {
        if !servers.iter().any(|known| known.kind == remote.kind && known.params == remote.params) {
            servers.push(remote.clone());
        }
    }
    servers
}
