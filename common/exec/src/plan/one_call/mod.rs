//! Sends a task, starts it and returns its rows in one call.
//!
//! datafusion-distributed makes two calls for a task: one carries the plan, and the metrics at the query's end; the other
//! fetches the rows. If the scheduler reads all rows of a task at once, [`client`] joins both into one HTTP/2 stream, and
//! [`server`] hands them to the library again. The library still encodes every message and error.
//!
//! The request is that of the plan, with the request for the rows in a header. The response has the rows and then, after
//! [`MARK`], the replies to the plan. The task ends with its rows, or earlier if the request is closed.
mod client;
mod frames;
mod server;
#[cfg(test)]
mod tests;

use std::{collections::HashMap, sync::Arc};

use datafusion::{
    physical_plan::{ExecutionPlan, union::UnionExec},
    prelude::SessionConfig,
};
use datafusion_distributed::{NetworkBoundaryExt, Stage, TaskKey};
use parking_lot::Mutex;
use tokio::sync::oneshot;

pub(super) use self::client::{Half, connect};
pub use self::server::TaskService;
use super::{task_root::is_analyzed, template::may_run_here};

const SERVICE: &str = "ancho.v1.Tasks";
const PATH: &str = "/ancho.v1.Tasks/Run";
/// Metadata with the request for the rows.
const ROWS_REQUEST: &str = "ancho-rows-bin";
/// Ends the rows. A gRPC message begins with 0 or 1.
const MARK: u8 = 0x80;

/// In the session of a statement that only reads: the tasks that take one call.
#[derive(Debug, Default)]
pub struct OneCallTasks {
    halves: Mutex<HashMap<TaskKey, Halves>>,
}

#[derive(Debug)]
struct Halves {
    plan: Option<Half>,
    rows: Option<Half>,
}

impl OneCallTasks {
    /// Chooses the tasks of a plan that is about to run.
    ///
    /// Their plans wait until their rows are wanted. So the inputs of a join keep two calls: the probe side may start much
    /// later.
    pub fn choose(config: &SessionConfig, plan: &Arc<dyn ExecutionPlan>) {
        let Some(tasks) = config.get_extension::<Self>().filter(|_| !is_analyzed(config)) else { return };
        let mut open = vec![plan];
        while let Some(node) = open.pop() {
            if let Some(boundary) = node.as_network_boundary() {
                // A stage in the scheduler gets its plan without a call.
                if let Stage::Local(stage) = boundary.input_stage()
                    && !may_run_here(boundary.input_stage())
                {
                    for task_number in 0..stage.tasks {
                        tasks.add(TaskKey { query_id: stage.query_id, stage_id: stage.num, task_number });
                    }
                }
                continue;
            }
            let children = node.children();
            if children.len() == 1 || node.is::<UnionExec>() {
                open.extend(children);
            }
        }
    }

    fn add(&self, key: TaskKey) {
        let (sender, receiver) = oneshot::channel();
        self.halves.lock().insert(key, Halves { plan: Some(Half::Plan(receiver)), rows: Some(Half::Rows(sender)) });
    }

    /// The half that sends the plan of a chosen task.
    pub(super) fn plan(config: &SessionConfig, key: &TaskKey) -> Option<Half> {
        let tasks = config.get_extension::<Self>()?;
        let mut halves = tasks.halves.lock();
        halves.get_mut(key)?.plan.take()
    }

    /// The half that fetches its rows. If it is dropped, the plan goes in a call of its own.
    pub(super) fn rows(config: &SessionConfig, key: &TaskKey) -> Option<Half> {
        let tasks = config.get_extension::<Self>()?;
        let mut halves = tasks.halves.lock();
        halves.get_mut(key)?.rows.take()
    }
}
