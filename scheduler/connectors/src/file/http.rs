//! The scan of a file at a URL. Its splits are read by the HTTP connector, which has the credentials and the client.
use std::sync::Arc;

use ancho_core::{error::Result, source::remote::Remote};
use ancho_exec::plan::source_scan::{SourceScan, SourceScanExec, parallelism};
use ancho_sources::http::file::{self, Part};
use datafusion::{physical_plan::ExecutionPlan, prelude::SessionConfig};

use super::FileTable;

/// Of a table that has only the projected columns, and only the splits that are needed.
pub(super) async fn scan(
    remote: Remote,
    table: FileTable,
    config: &SessionConfig,
    limit: Option<usize>,
) -> Result<Arc<dyn ExecutionPlan>> {
    let FileTable { origin, store, schema, mappings, files, .. } = table;
    let estimated_rows = files.iter().try_fold(0_u64, |rows, file| Some(rows.saturating_add(file.rows()?)));
    let mut splits = Vec::new();
    for file in files {
        let whole = Part { options: origin.options.clone(), mapping: mappings[file.mapping].clone(), file };
        splits.extend(file::splits(&store, whole, parallelism(config)).await?);
    }
    let scan = SourceScan { remote, schema, filters: Vec::new(), limit, estimated_rows };
    Ok(Arc::new(SourceScanExec::new(scan, splits, config.target_partitions(), ancho_sources::READER, Arc::new(()))))
}
