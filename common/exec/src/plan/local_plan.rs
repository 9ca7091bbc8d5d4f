//! The storage engine's plan of a scan, which pins the versions that it reads.
//!
//! datafusion-distributed frees an ended task only when later ones arrive. On an idle executor its plan would keep the
//! files of deleted rows for ever, so it is released here.
use std::{sync::Arc, time::Duration};

use datafusion::{execution::TaskContext, physical_plan::ExecutionPlan};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::pace::EndOfTask;

/// The metrics of a task may still be read just after its end.
const GRACE: Duration = Duration::from_secs(2);

type Cell = Arc<OnceCell<Arc<dyn ExecutionPlan>>>;

/// Shared by the streams of a scan.
#[derive(Debug, Default)]
pub(super) struct LocalPlan(Mutex<Option<Cell>>);

impl LocalPlan {
    /// The plan, if it is open.
    pub(super) fn get(&self) -> Option<Arc<dyn ExecutionPlan>> {
        self.0.lock().as_ref()?.get().cloned()
    }

    /// Where the plan is kept until the task ends.
    pub(super) fn cell(self: &Arc<Self>, context: &TaskContext) -> Cell {
        let mut kept = self.0.lock();
        if kept.is_none()
            && let Some(end) = context.session_config().get_extension::<EndOfTask>()
        {
            let plan = Arc::downgrade(self);
            tokio::spawn(async move {
                end.0.cancelled().await;
                tokio::time::sleep(GRACE).await;
                if let Some(plan) = plan.upgrade() {
                    *plan.0.lock() = None;
                }
            });
        }
        Arc::clone(kept.get_or_insert_default())
    }
}
