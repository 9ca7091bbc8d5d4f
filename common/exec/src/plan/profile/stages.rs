//! The stages of one plan, and the sums of their tasks' summaries.
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use datafusion::physical_plan::ExecutionPlan;
use datafusion_distributed::{DistributedLeafExec, NetworkBoundaryExt, TaskKey};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    conditions::{MAX_CONDITIONS, OperatorCondition},
    task::{Operator, Summary, TaskBytes},
};
use crate::plan::scan::CayenneScanExec;

/// The number of the stage that returns the result. The library numbers the others from 1.
const ROOT: usize = 0;
/// What a summary counts that has not arrived yet.
const SUMMARY_BYTES: usize = 1024;

/// What a plan did.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PlanProfile {
    /// From its start to its end, or to now.
    pub elapsed_ms: f64,
    /// By number. Stage 0 runs in the scheduler and returns the result.
    pub stages: Vec<StageProfile>,
}

/// What the tasks of a stage did together.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StageProfile {
    /// Its number.
    pub stage: usize,
    /// The stages that it reads.
    pub inputs: Vec<usize>,
    /// How many tasks it has.
    pub tasks: usize,
    /// The rows that it returned, once a task has said so.
    pub rows: Option<u64>,
    /// The time that its operators computed.
    pub compute_ms: f64,
    /// The same for its slowest task.
    pub max_task_compute_ms: f64,
    /// In pre-order.
    pub operators: Vec<Operator>,
}

/// What one task did.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TaskProfile {
    /// The index of its plan.
    plan: usize,
    stage: usize,
    /// The URL of its executor.
    node: Option<String>,
    rows: Option<u64>,
    compute_ms: f64,
    peak_memory_bytes: Option<u64>,
    read_bytes: u64,
    received_bytes: u64,
    spilled_bytes: u64,
}

#[derive(Debug)]
pub(super) struct Plan {
    /// The library's ID of a plan with several stages.
    pub(super) id: Option<Uuid>,
    /// Rows of the partitions that it scans.
    pub(super) planned_rows: u64,
    /// By stage and number.
    pub(super) tasks: BTreeMap<(usize, usize), Task>,
    /// In pre-order.
    pub(super) conditions: Vec<OperatorCondition>,
    stages: BTreeMap<usize, Stage>,
    started: Instant,
    /// Its duration and the rows of its result.
    ended: Option<(Duration, u64)>,
}

#[derive(Debug)]
struct Stage {
    tasks: usize,
    inputs: Vec<usize>,
}

#[derive(Debug)]
pub(super) struct Task {
    /// The URL of its executor.
    pub(super) node: Option<String>,
    pub(super) is_running: bool,
    pub(super) summary: Option<String>,
}

impl Task {
    /// One in the scheduler's process.
    pub(super) fn local(summary: Option<String>) -> Self {
        Self { node: None, is_running: false, summary }
    }

    fn summary(&self) -> Option<Summary> {
        serde_json::from_str(self.summary.as_ref()?).ok()
    }
}

impl Plan {
    pub(super) fn of(physical: &Arc<dyn ExecutionPlan>) -> Self {
        let mut plan = Self {
            id: None,
            planned_rows: 0,
            tasks: BTreeMap::from([((ROOT, 0), Task::local(Some(Summary::of(physical))))]),
            conditions: Vec::new(),
            stages: BTreeMap::from([(ROOT, Stage { tasks: 1, inputs: Vec::new() })]),
            started: Instant::now(),
            ended: None,
        };
        let mut open = vec![(physical, ROOT)];
        while let Some((node, stage)) = open.pop() {
            if let Some(input) = node.as_network_boundary().map(|boundary| boundary.input_stage()) {
                plan.id = Some(input.query_id());
                plan.stages.entry(stage).and_modify(|reader| reader.inputs.push(input.num()));
                plan.stages.insert(input.num(), Stage { tasks: input.task_count(), inputs: Vec::new() });
                open.extend(input.local_plan().map(|root| (root, input.num())));
            } else if let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() {
                let scan = leaf.original().downcast_ref::<CayenneScanExec>();
                let rows = scan.and_then(|scan| scan.source().statistics.num_rows.get_value());
                plan.planned_rows += rows.map_or(0, |rows| *rows as u64);
                plan.note_condition(leaf.original(), stage);
            } else {
                plan.note_condition(node, stage);
                open.extend(node.children().into_iter().rev().map(|child| (child, stage)));
            }
        }
        plan
    }

    fn note_condition(&mut self, node: &Arc<dyn ExecutionPlan>, stage: usize) {
        if self.conditions.len() < MAX_CONDITIONS {
            self.conditions.extend(OperatorCondition::of(node, stage));
        }
    }

    pub(super) fn end(&mut self, rows: u64, root: Option<String>) {
        self.ended = Some((self.started.elapsed(), rows));
        if root.is_some() {
            self.tasks.insert((ROOT, 0), Task::local(root));
        }
    }

    pub(super) fn reader_of(&self, input: usize) -> Option<usize> {
        self.stages.iter().find(|(_, stage)| stage.inputs.contains(&input)).map(|(number, _)| *number)
    }

    pub(super) fn running_tasks(&self) -> Vec<(String, TaskKey)> {
        let Some(query_id) = self.id.filter(|_| self.ended.is_none()) else { return Vec::new() };
        let running = self.tasks.iter().filter_map(|(&(stage_id, task_number), task)| {
            Some((task.node.clone().filter(|_| task.is_running)?, TaskKey { query_id, stage_id, task_number }))
        });
        running.collect()
    }

    pub(super) fn scanned_rows(&self) -> u64 {
        let scanned: u64 = self.tasks.values().filter_map(Task::summary).map(|summary| summary.scanned).sum();
        scanned.min(self.planned_rows)
    }

    pub(super) fn bytes(&self) -> usize {
        let tasks = self.tasks.values().map(|task| 128 + task.summary.as_ref().map_or(SUMMARY_BYTES, String::capacity));
        tasks.chain(self.conditions.iter().map(OperatorCondition::bytes)).sum()
    }

    pub(super) fn profile(&self) -> PlanProfile {
        let elapsed = self.ended.map_or_else(|| self.started.elapsed(), |(elapsed, _)| elapsed);
        let stages = self.stages.iter().map(|(number, stage)| self.stage_profile(*number, stage));
        PlanProfile { elapsed_ms: elapsed.as_secs_f64() * 1e3, stages: stages.collect() }
    }

    pub(super) fn task_profiles(&self, plan: usize) -> Vec<TaskProfile> {
        let profiles = self.tasks.iter().filter_map(|(&(stage, _), task)| {
            // The head of a distributed plan has operators, but no metrics.
            let summary = task.summary().filter(|summary| summary.operators.iter().any(|one| one.rows.is_some()))?;
            let TaskBytes { peak_memory, read, received, spilled } = summary.bytes?;
            Some(TaskProfile {
                plan,
                stage,
                node: task.node.clone(),
                rows: if stage == ROOT { self.ended.map(|(_, rows)| rows) } else { summary.rows },
                compute_ms: summary.compute_ms(),
                peak_memory_bytes: peak_memory,
                read_bytes: read,
                received_bytes: received,
                spilled_bytes: spilled,
            })
        });
        profiles.collect()
    }

    fn stage_profile(&self, number: usize, stage: &Stage) -> StageProfile {
        let mut profile = StageProfile {
            stage: number,
            inputs: stage.inputs.clone(),
            tasks: stage.tasks,
            rows: None,
            compute_ms: 0.0,
            max_task_compute_ms: 0.0,
            operators: Vec::new(),
        };
        for task in self.tasks.range((number, 0)..(number + 1, 0)).filter_map(|(_, task)| task.summary()) {
            profile.add(task);
        }
        if number == ROOT {
            profile.rows = self.ended.map(|(_, rows)| rows);
        }
        profile
    }
}

impl StageProfile {
    fn add(&mut self, task: Summary) {
        let compute_ms = task.compute_ms();
        self.compute_ms += compute_ms;
        self.max_task_compute_ms = self.max_task_compute_ms.max(compute_ms);
        self.rows = sum(self.rows, task.rows);
        if self.operators.is_empty() {
            self.operators = task.operators;
            return;
        }
        for (total, own) in self.operators.iter_mut().zip(task.operators).filter(|(a, b)| a.name == b.name) {
            total.rows = sum(total.rows, own.rows);
            total.compute_ms = sum(total.compute_ms, own.compute_ms);
        }
    }
}

fn sum<T: std::ops::Add<Output = T>>(a: Option<T>, b: Option<T>) -> Option<T> {
    a.into_iter().chain(b).reduce(|a, b| a + b)
}

#[cfg(test)]
mod tests {
    use datafusion::{physical_plan::collect, prelude::SessionContext};

    use super::*;
    use crate::plan::profile::task;

    #[tokio::test]
    async fn the_summaries_of_tasks_survive_as_metrics_and_add_up() {
        let session = SessionContext::new();
        let frame = session.sql("SELECT value FROM range(0, 100) WHERE value % 10 = 3").await.unwrap();
        let physical = frame.create_physical_plan().await.unwrap();
        collect(Arc::clone(&physical), session.task_ctx()).await.unwrap();
        let mut plan = Plan::of(&physical);
        plan.stages.insert(1, Stage { tasks: 3, inputs: Vec::new() });
        for number in 0..2 {
            let summary = task::from_metrics(&[task::as_metrics(&physical, Some(64))]);
            plan.tasks.insert((1, number), Task::local(summary));
        }
        plan.end(7, None);
        assert_eq!(plan.task_profiles(0)[1].peak_memory_bytes, Some(64));
        let stages = plan.profile().stages;
        assert_eq!((stages[0].rows, stages[1].rows, stages[1].tasks), (Some(7), Some(20), 3));
        let filter = stages[1].operators.iter().find(|operator| operator.name == "FilterExec").unwrap();
        assert_eq!(filter.rows, Some(20));
    }
}
