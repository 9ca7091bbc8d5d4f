//! The released handlers for single kinds of leaves.
use std::sync::Arc;

use ancho_common::plan::{
    csv::WholeCsvSource, file_scan::FileScanExec, snapshot_scan::SnapshotScanExec, source_scan::SourceScanExec,
    stable_scan::StableScanExec,
};
use datafusion::{
    datasource::{listing::PartitionedFile, physical_plan::FileGroup, source::DataSourceExec},
    error::Result,
    physical_plan::{ExecutionPlan, ExecutionPlanProperties},
};
use datafusion_distributed::{DistributedLeafExec, ScaleUpLeafNodeEvent, ScaleUpLeafNodeEventResponse};

use crate::distribute::handlers::scale_up;

/// [`scale_up`] for remote sources only.
#[must_use]
pub fn scale_up_source(event: ScaleUpLeafNodeEvent<'_>) -> Option<Result<ScaleUpLeafNodeEventResponse>> {
    if event.plan.is::<SourceScanExec>() { scale_up(event) } else { None }
}

/// [`scale_up`] for snapshots only.
#[must_use]
pub fn scale_up_snapshot(event: ScaleUpLeafNodeEvent<'_>) -> Option<Result<ScaleUpLeafNodeEventResponse>> {
    if event.plan.is::<SnapshotScanExec>() { scale_up(event) } else { None }
}

/// [`scale_up`] for stable scans only.
#[must_use]
pub fn scale_up_stable(event: ScaleUpLeafNodeEvent<'_>) -> Option<Result<ScaleUpLeafNodeEventResponse>> {
    if event.plan.is::<StableScanExec>() { scale_up(event) } else { None }
}

/// [`scale_up`] for files only.
#[must_use]
pub fn scale_up_files(event: ScaleUpLeafNodeEvent<'_>) -> Option<Result<ScaleUpLeafNodeEventResponse>> {
    if event.plan.is::<FileScanExec>() { scale_up(event) } else { scale_up_whole_files(event) }
}

/// The files of the released [`WholeCsvSource`] go to the tasks whole and in turn, the largest ones first.
fn scale_up_whole_files(event: ScaleUpLeafNodeEvent<'_>) -> Option<Result<ScaleUpLeafNodeEventResponse>> {
    let (scan, _) = WholeCsvSource::of(event.plan.as_ref())?;
    let mut files: Vec<PartitionedFile> = scan.file_groups.iter().flat_map(|group| group.iter().cloned()).collect();
    files.sort_by_key(|file| std::cmp::Reverse(file.object_meta.size));
    let streams = event.plan.output_partitioning().partition_count();
    let mut tasks = vec![vec![Vec::new(); streams]; event.task_count];
    for (number, file) in files.into_iter().enumerate() {
        let group = number % (event.task_count * streams);
        tasks[group % event.task_count][group / event.task_count].push(file);
    }
    let variants = tasks.into_iter().map(|groups| {
        let mut scan = scan.clone();
        scan.file_groups = groups.into_iter().map(FileGroup::new).collect();
        DataSourceExec::from_data_source(scan) as Arc<dyn ExecutionPlan>
    });
    let leaf = DistributedLeafExec::try_new(Arc::clone(event.plan), variants);
    Some(leaf.map(|leaf| ScaleUpLeafNodeEventResponse::new(Arc::new(leaf))))
}
