//! What the stages of a statement did, and how far its scans are.
//!
//! Each task adds a summary to the message that ends it, so a profile costs no call. Executors are asked about running
//! tasks only when somebody looks.
mod conditions;
pub(super) mod memory;
mod stages;
pub(super) mod task;
mod usage;

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use ancho_core::{
    compute::account::{Account, Usage},
    node_calls::{self, decode, encode},
};
use datafusion::physical_plan::{ExecutionPlan, metrics::MetricsSet};
use datafusion_distributed::{DistributedExec, NetworkBoundaryExt, TaskKey};
use futures::future::join_all;
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use tokio::sync::watch;
use uuid::Uuid;

pub use self::{conditions::OperatorCondition, stages::TaskProfile, usage::combined};
use self::{
    memory::TaskMemory,
    stages::{Plan, Task},
    task::{LiveTask, Summary, TASKS_CALL},
};
pub use self::{
    stages::{PlanProfile, StageProfile},
    task::{LiveTasks, Operator},
};
use super::channels::Channels;

/// The header that names a task whose scheduler follows it.
const TASK_HEADER: &str = "x-ancho-task";
/// Most plans of a profile. The last place is that of the newest.
const MAX_PLANS: usize = 16;
/// How long an executor may take to say how far its tasks are.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);
/// How long it may take to end them.
const SUMMARY_TIMEOUT: Duration = Duration::from_secs(1);

/// The plans of one attempt at a statement: its subqueries that ran first, then the statement itself.
#[derive(Debug, Default)]
pub struct Profile(Mutex<Plans>);

#[derive(Debug, Default)]
struct Plans {
    all: BTreeMap<usize, Plan>,
    begun: usize,
    /// Has a receiver for each call that may still bring a summary.
    calls: watch::Sender<()>,
    reports: usage::Reports,
    /// The account in this process, and what it had used when the attempt ended.
    own: (Weak<Account>, Usage),
    /// Plans that run now.
    open: usize,
    /// Since when none does.
    idle_since: Option<Instant>,
    planning: Duration,
}

impl Plans {
    fn with_id(&mut self, id: Uuid) -> Option<&mut Plan> {
        self.all.values_mut().find(|plan| plan.id == Some(id))
    }

    fn task(&mut self, key: &TaskKey) -> Option<&mut Task> {
        self.with_id(key.query_id)?.tasks.get_mut(&(key.stage_id, key.task_number))
    }
}

impl Profile {
    /// Follows a plan that is about to run, until the result is dropped.
    #[must_use]
    pub fn follow(self: &Arc<Self>, physical: &Arc<dyn ExecutionPlan>) -> FollowedPlan {
        let plan = Plan::of(physical);
        let mut plans = self.0.lock();
        if plans.all.len() >= MAX_PLANS {
            plans.all.pop_last();
        }
        plans.begun += 1;
        plans.open += 1;
        if let Some(since) = plans.idle_since.take() {
            plans.planning += since.elapsed();
        }
        let number = plans.begun;
        plans.all.insert(number, plan);
        // A distributed plan runs copies of its nodes, so these would never have metrics.
        let local = (!physical.is::<DistributedExec>()).then(|| Arc::clone(physical));
        FollowedPlan { profile: Arc::clone(self), number, local, rows: 0 }
    }

    pub(super) fn attempt_began(&self, account: &Arc<Account>) {
        let mut plans = self.0.lock();
        plans.own.0 = Arc::downgrade(account);
        plans.idle_since = Some(Instant::now());
    }

    pub(super) fn attempt_ended(&self, account: &Account) {
        self.0.lock().own.1 = account.usage();
    }

    /// What the attempt has used in this process, and on the executors as far as they have reported.
    #[must_use]
    pub fn usage(&self) -> Usage {
        let plans = self.0.lock();
        let own = plans.own.0.upgrade().map_or(plans.own.1, |account| account.usage());
        combined(own, plans.reports.total())
    }

    /// The time before and between its plans.
    #[must_use]
    pub fn planning(&self) -> Duration {
        self.0.lock().planning
    }

    /// Notes where a task runs, and names it in its headers.
    pub(super) fn task_sent(&self, key: &TaskKey, url: &str, headers: &mut HeaderMap) {
        if let Some(plan) = self.0.lock().with_id(key.query_id)
            && let Ok(name) = HeaderValue::from_str(&task_name(key))
        {
            let task = Task { node: Some(url.trim_end_matches('/').to_owned()), is_running: true, summary: None };
            plan.tasks.insert((key.stage_id, key.task_number), task);
            headers.insert(TASK_HEADER, name);
        }
    }

    /// To be held while a task's call is open.
    pub(super) fn open_call(&self) -> watch::Receiver<()> {
        self.0.lock().calls.subscribe()
    }

    /// Waits for the summaries of a finished statement, which can arrive after its last row.
    pub async fn await_summaries(&self) {
        let calls = self.0.lock().calls.clone();
        let _ = tokio::time::timeout(SUMMARY_TIMEOUT, calls.closed()).await;
    }

    pub(super) fn task_ended(&self, key: &TaskKey, metrics: &[MetricsSet]) {
        let mut plans = self.0.lock();
        let Some(ended) = plans.task(key) else { return };
        (ended.is_running, ended.summary) = (false, task::from_metrics(metrics));
        if let (Some(node), Some(report)) = (ended.node.clone(), usage::from_metrics(metrics)) {
            plans.reports.note(&node, report);
        }
    }

    /// A task in the scheduler's own process does not know its stage, but knows the stages that it reads.
    pub(super) fn local_task_ended(&self, root: &Arc<dyn ExecutionPlan>, memory: &TaskMemory) {
        let mut open = vec![root];
        while let Some(node) = open.pop() {
            let Some(input) = node.as_network_boundary().map(|boundary| boundary.input_stage()) else {
                open.extend(node.children());
                continue;
            };
            let summary = Some(Summary::measured(root, memory.peak_bytes()));
            if let Some(plan) = self.0.lock().with_id(input.query_id())
                && let Some(stage) = plan.reader_of(input.num())
            {
                plan.tasks.insert((stage, 0), Task::local(summary));
            }
            return;
        }
    }

    /// Asks the executors how far the running tasks of these profiles are, in one call each. Tasks on an executor that
    /// does not answer keep their last numbers.
    pub async fn refresh(profiles: &[Arc<Self>], channels: &Channels) {
        let mut by_executor: BTreeMap<String, Vec<(Arc<Self>, TaskKey)>> = BTreeMap::new();
        for profile in profiles {
            for (url, key) in profile.0.lock().all.values().flat_map(Plan::running_tasks) {
                by_executor.entry(url).or_default().push((Arc::clone(profile), key));
            }
        }
        let mut calls = Vec::new();
        for (url, tasks) in by_executor {
            calls.push(refresh_tasks(channels.clone(), url, tasks));
        }
        join_all(calls).await;
    }

    /// The share of the planned rows of tables that is scanned, if the statement scans any.
    #[must_use]
    pub fn progress(&self) -> Option<f64> {
        let plans = self.0.lock();
        let planned: u64 = plans.all.values().map(|plan| plan.planned_rows).sum();
        let scanned: u64 = plans.all.values().map(Plan::scanned_rows).sum();
        (planned > 0).then(|| scanned as f64 / planned as f64)
    }

    /// The plans in the order of their start.
    #[must_use]
    pub fn plans(&self) -> Vec<PlanProfile> {
        self.0.lock().all.values().map(Plan::profile).collect()
    }

    /// The tasks of [`Self::plans`] that have reported.
    #[must_use]
    pub fn tasks(&self) -> Vec<TaskProfile> {
        self.0.lock().all.values().enumerate().flat_map(|(index, plan)| plan.task_profiles(index)).collect()
    }

    /// The join keys and filters of [`Self::plans`].
    #[must_use]
    pub fn conditions(&self) -> Vec<OperatorCondition> {
        let mut all = Vec::new();
        for (index, plan) in self.0.lock().all.values().enumerate() {
            all.extend(plan.conditions.iter().map(|condition| condition.in_plan(index)));
        }
        all
    }

    /// About how much memory it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.0.lock().all.values().map(Plan::bytes).sum()
    }
}

async fn refresh_tasks(channels: Channels, url: String, tasks: Vec<(Arc<Profile>, TaskKey)>) -> Option<()> {
    let names: Vec<String> = tasks.iter().map(|(_, key)| task_name(key)).collect();
    let (channel, body) = (channels.get(&url).ok()?, encode(&names).ok()?);
    let answer = node_calls::call(channel, TASKS_CALL, body, REFRESH_TIMEOUT).await.ok()?;
    let mut summaries: BTreeMap<String, String> = decode(&answer).ok()?;
    for ((profile, key), name) in tasks.iter().zip(&names) {
        if let Some(report) = summaries.get(&usage::key(name)) {
            profile.0.lock().reports.note(&url, report);
        }
        if let Some(summary) = summaries.remove(name)
            && let Some(task) = profile.0.lock().task(key).filter(|task| task.is_running)
        {
            task.summary = Some(summary);
        }
    }
    Some(())
}

fn task_name(key: &TaskKey) -> String {
    format!("{}/{}/{}", key.query_id, key.stage_id, key.task_number)
}

/// A plan that runs. Dropping it notes its end.
#[derive(Debug)]
pub struct FollowedPlan {
    profile: Arc<Profile>,
    number: usize,
    local: Option<Arc<dyn ExecutionPlan>>,
    rows: u64,
}

impl FollowedPlan {
    /// Counts rows of its result.
    pub fn returned(&mut self, rows: usize) {
        self.rows += rows as u64;
    }
}

impl Drop for FollowedPlan {
    fn drop(&mut self) {
        let summary = self.local.as_ref().map(Summary::of);
        let mut plans = self.profile.0.lock();
        plans.open -= 1;
        if plans.open == 0 {
            plans.idle_since = Some(Instant::now());
        }
        if let Some(plan) = plans.all.get_mut(&self.number) {
            plan.end(self.rows, summary);
        }
    }
}

/// In the session of a task: who gets its summary.
#[derive(Debug)]
pub(super) enum Follower {
    /// A scheduler, which knows the task by this name.
    Remote(String, LiveTasks, Option<Arc<Account>>),
    /// A profile in this process.
    Local(Arc<Profile>),
}

impl Follower {
    pub(super) fn of_task(
        headers: &HeaderMap,
        tasks: &LiveTasks,
        local: Option<Arc<Profile>>,
        account: Option<Arc<Account>>,
    ) -> Option<Self> {
        // The account of the query's own process is read there, and would count twice.
        let account = account.filter(|_| local.is_none());
        match headers.get(TASK_HEADER) {
            Some(name) => Some(Self::Remote(name.to_str().ok()?.to_owned(), tasks.clone(), account)),
            None => local.map(Self::Local),
        }
    }

    pub(super) fn task_started(&self, plan: &Arc<dyn ExecutionPlan>, memory: &Arc<TaskMemory>) -> Option<LiveTask> {
        match self {
            Self::Remote(name, tasks, account) => Some(tasks.add(name, plan, memory, account.as_ref())),
            Self::Local(_) => None,
        }
    }

    /// The metrics that the library is to send.
    pub(super) fn task_ended(&self, plan: &Arc<dyn ExecutionPlan>, memory: &TaskMemory) -> Option<MetricsSet> {
        match self {
            Self::Remote(_, _, account) => {
                let mut metrics = task::as_metrics(plan, memory.peak_bytes());
                if let Some(account) = account {
                    metrics.push(usage::as_metric(account));
                }
                Some(metrics)
            }
            Self::Local(profile) => {
                profile.local_task_ended(plan, memory);
                None
            }
        }
    }
}
