//! Remembers what the optimizer made of one query and of each of its scalar subqueries and shared subplans, and from which inputs.
use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::Arc,
};

use ancho_core::limits::watch::checkpoint;
use datafusion::{
    common::{ScalarValue, internal_datafusion_err},
    error::Result,
    execution::SessionState,
    logical_expr::LogicalPlan,
    physical_plan::ExecutionPlan,
};
use datafusion_distributed::DistributedConfig;
use metrics::counter;
use parking_lot::Mutex;

use super::{
    bind,
    generic::{is_generic_part, is_open, only_filters_scans},
    inspect::size,
    pages::{Page, Rows},
    physical::PhysicalPlan,
    subquery_values::{Lifted, lift},
    variants::Variants,
};
use crate::{
    distribute::topology::Topology,
    optimizer::{hints::DisabledRules, shared::Choice, stages::load::ReducedStreams},
    statistics::{Estimator, Generations, WeakEstimator},
};

/// Most memory for the optimized plans of one statement.
const MAX_BYTES: usize = 8 << 20;
/// Most plans in one place of a generic plan. Its pages recur, as do the values of its scalar subqueries.
const MAX_ENTRIES: usize = 16;

/// The place of one plan among those of its statement. The default remembers nothing.
#[derive(Debug, Clone, Default)]
pub(crate) struct Memo {
    shared: Option<Arc<Shared>>,
    /// From the statement's plan to this one. It determines the plan before optimization.
    path: Vec<Step>,
    /// The values of this run, if the plan is optimized without them.
    parameters: Vec<ScalarValue>,
    /// Of this run. Only the statement's own plan has one.
    page: Page,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Step {
    /// To the scalar subquery with this number.
    Subquery(usize),
    /// To the query that computes the shared result with this name.
    Result(String),
    /// To the same plan, with scans of that result for the copies of its subplan.
    Reading(String),
    /// To the same plan, with parameters in these of its comparisons with scalar subqueries.
    Lifting(Vec<bool>),
}

/// A path, and the streams if load has reduced them, so that a change of load replaces no plan.
type Key = (Vec<Step>, Option<usize>);

/// What a run shared of a plan.
#[derive(Debug, Clone)]
pub(crate) enum Sharing {
    Nothing,
    /// Further subplans are found at the place of the plan that reads this one's result.
    Next(Arc<Choice>),
}

/// How far a statement's plan has come before its first run.
#[derive(Debug)]
pub(crate) enum Prepared {
    Analyzed(LogicalPlan),
    Optimized(LogicalPlan),
}

#[derive(Debug, Default)]
struct Shared {
    /// With its size, until the first run.
    prepared: Mutex<Option<(Prepared, usize)>>,
    /// The newest of a place is last.
    entries: Mutex<HashMap<Key, VecDeque<Arc<Entry>>>>,
    /// The parts of a generic plan that need the values of their parameters.
    specific: Mutex<HashSet<Vec<Step>>>,
    /// With the size of each.
    sharings: Mutex<HashMap<Vec<Step>, (Sharing, usize)>>,
}

#[derive(Debug)]
struct Entry {
    inputs: Inputs,
    optimized: LogicalPlan,
    has_placeholders: bool,
    /// That plan after the cost-based phase, and the estimator that it was made with.
    costed: Mutex<Option<(LogicalPlan, WeakEstimator)>>,
    physical: Mutex<Option<Arc<PhysicalPlan>>>,
    /// In place of those two, if the plan has parameters that the later phases need not see.
    variants: Option<Variants>,
    logical_bytes: usize,
}

impl Entry {
    fn bytes(&self) -> usize {
        let variants = self.variants.as_ref().map_or(0, Variants::bytes);
        self.logical_bytes + variants + self.physical.lock().as_ref().map_or(0, |plan| plan.bytes())
    }
}

/// What an optimized plan depends on, besides its statement, tables and statistics.
#[derive(Debug, PartialEq)]
pub(super) struct Inputs {
    /// Of its scalar subqueries, which run every time.
    values: Vec<ScalarValue>,
    rows: Rows,
    disabled_rules: Option<Arc<DisabledRules>>,
    /// Fewer without co-located joins.
    physical_rules: usize,
    gather_and_bounds: Option<(bool, bool)>,
    tasks: usize,
    streams: usize,
}

impl Inputs {
    pub(super) fn of(session: &SessionState, values: &[ScalarValue], rows: Rows) -> Result<Self> {
        let config = session.config();
        Ok(Self {
            values: values.to_vec(),
            rows,
            disabled_rules: config.get_extension::<DisabledRules>(),
            physical_rules: session.physical_optimizers().len(),
            gather_and_bounds: config.get_extension::<Topology>().map(|topology| (topology.gather, topology.bounds)),
            tasks: DistributedConfig::from_config_options(session.config_options())?.max_tasks_per_stage,
            streams: config.target_partitions(),
        })
    }
}

impl Memo {
    /// For one statement. It remembers nothing of one that reads the clock, since the optimizer folds `now()`.
    pub(super) fn unless(reads_clock: bool) -> Self {
        Self { shared: (!reads_clock).then(Arc::default), ..Self::default() }
    }

    pub(super) fn with_parameters(&self, parameters: Vec<ScalarValue>) -> Self {
        Self { parameters, ..self.clone() }
    }

    pub(super) fn for_page(self, page: Page) -> Self {
        Self { page, ..self }
    }

    pub(crate) fn page(&self) -> Page {
        self.page
    }

    pub(super) fn parameters(&self) -> &[ScalarValue] {
        &self.parameters
    }

    pub(crate) fn has_parameters(&self) -> bool {
        !self.parameters.is_empty()
    }

    /// Whether this is a scalar subquery of a generic plan, or has subqueries with these values in one.
    fn is_part(&self, values: &[ScalarValue]) -> bool {
        self.has_parameters() && !(self.path.is_empty() && values.is_empty())
    }

    /// A plan that may be from an earlier run, with the session's versions of its tables.
    pub(crate) fn rebound(&self, plan: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
        if self.shared.is_some() { bind::tables(plan, session) } else { Ok(plan) }
    }

    /// The place of this plan's scalar subquery with this number.
    pub(crate) fn subquery(&self, number: usize) -> Self {
        self.after(Step::Subquery(number))
    }

    /// The place of the query for the shared result with this name.
    pub(crate) fn result(&self, name: &str) -> Self {
        self.after(Step::Result(name.to_owned()))
    }

    /// The place of this plan once it reads that result.
    pub(crate) fn reading(&self, name: &str) -> Self {
        self.after(Step::Reading(name.to_owned()))
    }

    fn after(&self, step: Step) -> Self {
        Self { path: self.path.iter().cloned().chain([step]).collect(), page: Page::default(), ..self.clone() }
    }

    /// The size of all plans of the statement.
    pub(super) fn bytes(&self) -> usize {
        let Some(shared) = &self.shared else { return 0 };
        let sharings = shared.sharing_bytes();
        let prepared = shared.prepared.lock().as_ref().map_or(0, |(_, bytes)| *bytes);
        sharings + prepared + shared.entries.lock().values().flatten().map(|entry| entry.bytes()).sum::<usize>()
    }

    pub(super) fn keep_prepared(&self, prepared: Prepared) {
        if let Some(shared) = &self.shared {
            let (Prepared::Analyzed(plan) | Prepared::Optimized(plan)) = &prepared;
            let bytes = size(plan);
            *shared.prepared.lock() = bytes.map(|bytes| (prepared, bytes));
        }
    }

    /// What was kept of this plan, once. A subquery or shared subplan runs first and discards it: the rest is another plan.
    pub(crate) fn take_prepared(&self, session: &SessionState) -> Result<Option<Prepared>> {
        let prepared = self.shared.as_ref().and_then(|shared| shared.prepared.lock().take());
        let fits = self.path.is_empty() && session.config().get_extension::<DisabledRules>().is_none();
        Ok(match prepared.filter(|_| fits) {
            Some((Prepared::Analyzed(plan), _)) => Some(Prepared::Analyzed(bind::tables(plan, session)?)),
            Some((Prepared::Optimized(plan), _)) => Some(Prepared::Optimized(bind::tables(plan, session)?)),
            None => None,
        })
    }

    /// Keeps the distributed plan of `logical`, if it can be reused and there is room. Returns the plan for this run.
    pub(crate) fn keep_physical(
        &self,
        costs: &CostMemo,
        session: &SessionState,
        (logical, statistics): (&LogicalPlan, Option<Generations>),
        physical: Arc<dyn ExecutionPlan>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let (Some(entry), Some(statistics)) = (&costs.0, statistics) else { return Ok(physical) };
        let Some(plan) = PhysicalPlan::of(session, logical, &physical, statistics) else { return Ok(physical) };
        *entry.physical.lock() = None;
        if checkpoint().is_err() || self.bytes() + plan.bytes() > MAX_BYTES {
            return Ok(physical);
        }
        let own = plan.for_first_run(&[])?;
        *entry.physical.lock() = Some(Arc::new(plan));
        Ok(own)
    }

    /// What the latest run shared of this plan.
    pub(crate) fn sharing(&self) -> Option<Sharing> {
        self.shared.as_ref()?.sharings.lock().get(&self.path).map(|(sharing, _)| sharing.clone())
    }

    /// Remembers that, if there is room.
    pub(crate) fn keep_sharing(&self, sharing: Sharing) {
        // Sharing also fails once the statement is cancelled or out of time.
        let Some(shared) = self.shared.as_ref().filter(|_| checkpoint().is_ok()) else { return };
        let bytes = match &sharing {
            Sharing::Nothing => Some(size_of::<Sharing>() + size_of_val(self.path.as_slice())),
            Sharing::Next(choice) => size(&choice.query).map(|bytes| bytes + choice.text.len()),
        };
        let replaced = shared.sharings.lock().get(&self.path).map_or(0, |(_, bytes)| *bytes);
        if let Some(bytes) = bytes.filter(|bytes| self.bytes() + bytes <= MAX_BYTES + replaced) {
            shared.sharings.lock().insert(self.path.clone(), (sharing, bytes));
        }
    }

    /// The variants of an optimized plan that still has its placeholders, and the values of this run.
    pub(crate) fn variants<'a>(&'a self, costs: &'a CostMemo) -> Option<(&'a Variants, &'a [ScalarValue])> {
        let variants = costs.0.as_ref()?.variants.as_ref()?;
        (!self.parameters.is_empty()).then_some((variants, self.parameters.as_slice()))
    }

    /// What `optimize` gives, which is called unless a remembered run had the same inputs. Its parameters are bound, unless
    /// it has [variants](Self::variants).
    fn optimized(
        &self,
        session: &SessionState,
        values: &[ScalarValue],
        optimize: impl FnOnce() -> Result<LogicalPlan>,
    ) -> Result<(LogicalPlan, CostMemo)> {
        let Some(shared) = &self.shared else { return Ok((optimize()?, CostMemo(None))) };
        let inputs = Inputs::of(session, values, self.page.planned)?;
        let key = (self.path.clone(), session.config().get_extension::<ReducedStreams>().map(|reduced| reduced.0));
        let known = shared.find(&key, &inputs);
        let (plan, entry) = if let Some(entry) = known {
            counter!("ancho_scheduler_reused_plans_total").increment(1);
            (bind::tables(entry.optimized.clone(), session)?, Some(entry))
        } else {
            let plan = optimize()?;
            let recurs = !values.is_empty() || self.page != Page::default();
            let most = if self.has_parameters() && recurs { MAX_ENTRIES } else { 1 };
            let entry = shared.keep(key, inputs, &plan, most);
            (plan, entry)
        };
        if self.parameters.is_empty()
            || entry.as_ref().is_some_and(|entry| entry.variants.is_some() || !entry.has_placeholders)
        {
            return Ok((plan, CostMemo(entry)));
        }
        Ok((bind::values(plan, &self.parameters)?, CostMemo(None)))
    }

    /// The same for any plan. `optimize` first binds the parameters that it is given: none, unless this is a
    /// [part](Self::is_part) that has once needed their values.
    pub(crate) fn optimized_with(
        &self,
        session: &SessionState,
        values: &[ScalarValue],
        optimize: impl Fn(&[ScalarValue]) -> Result<LogicalPlan>,
    ) -> Result<(LogicalPlan, CostMemo)> {
        if !self.is_part(values) {
            return self.optimized(session, values, || optimize(&[]));
        }
        if let Some(found) = self.optimized_generic(session, values, || optimize(&[]), |_| true) {
            return Ok(found);
        }
        // Planning with literals words any error.
        let inputs = [values, self.parameters.as_slice()].concat();
        self.optimized(session, &inputs, || optimize(&self.parameters))
    }

    /// The same for the `plan` around the scalar subqueries of a generic plan, with their values as further parameters.
    /// Also gives the place that has those. `None` unless all parameters then filter scans: otherwise the later phases
    /// would run each time, even for values that recur.
    pub(crate) fn optimized_around(
        &self,
        session: &SessionState,
        plan: &LogicalPlan,
        (found, values): (&[LogicalPlan], &[ScalarValue]),
        optimize: impl FnOnce(&LogicalPlan) -> Result<LogicalPlan>,
    ) -> Option<(Self, LogicalPlan, CostMemo)> {
        if self.shared.is_none() || !self.has_parameters() || values.is_empty() {
            return None;
        }
        let Lifted { plan, comparisons, remaining, parameters } = lift(plan, (found, values), &self.parameters)?;
        let memo = Self { parameters, page: self.page, ..self.after(Step::Lifting(comparisons)) };
        let (optimized, costs) = memo.optimized_generic(session, &remaining, || optimize(&plan), only_filters_scans)?;
        Some((memo, optimized, costs))
    }

    /// The plan of a part for all values of its parameters. `None` once `optimize` has failed in this place, or has given
    /// a plan that needs the values or that `fits` refuses.
    fn optimized_generic(
        &self,
        session: &SessionState,
        values: &[ScalarValue],
        optimize: impl FnOnce() -> Result<LogicalPlan>,
        fits: fn(&LogicalPlan) -> bool,
    ) -> Option<(LogicalPlan, CostMemo)> {
        if self.shared.as_ref().is_some_and(|shared| shared.specific.lock().contains(&self.path)) {
            return None;
        }
        let generic = || -> Result<LogicalPlan> {
            let plan = optimize()?;
            if is_generic_part(&plan, &self.parameters) && fits(&plan) {
                return Ok(plan);
            }
            Err(internal_datafusion_err!("the plan needs the values of its parameters"))
        };
        let found = self.optimized(session, values, generic).ok();
        // Optimizing also fails once the statement is cancelled or out of time.
        if let Some(shared) = self.shared.as_ref().filter(|_| found.is_none() && checkpoint().is_ok()) {
            shared.specific.lock().insert(self.path.clone());
        }
        found
    }
}

impl Shared {
    fn sharing_bytes(&self) -> usize {
        self.sharings.lock().values().map(|(_, bytes)| bytes).sum()
    }

    fn find(&self, key: &Key, inputs: &Inputs) -> Option<Arc<Entry>> {
        self.entries.lock().get(key)?.iter().find(|entry| entry.inputs == *inputs).cloned()
    }

    /// Drops the oldest plans of that place, so that it has at `most` so many.
    fn keep(&self, key: Key, inputs: Inputs, plan: &LogicalPlan, most: usize) -> Option<Arc<Entry>> {
        // Twice, for the costed plan.
        let bytes = 2 * size(plan)? + ScalarValue::size_of_vec(&inputs.values);
        let sharings = self.sharing_bytes();
        let mut entries = self.entries.lock();
        let mut own = entries.remove(&key).unwrap_or_default();
        // Plans for another load must leave room for this one's.
        if entries.values().flatten().map(|entry| entry.bytes()).sum::<usize>() + bytes > MAX_BYTES / 2 {
            entries.retain(|other, _| other.1 == key.1);
        }
        let others: usize = entries.values().flatten().map(|entry| entry.bytes()).sum();
        let room = MAX_BYTES.checked_sub(others + sharings + bytes)?;
        while own.len() >= most || own.iter().map(|entry| entry.bytes()).sum::<usize>() > room {
            own.pop_front();
        }
        let has_placeholders = bind::any_node(plan, is_open);
        let (costed, physical) = (Mutex::default(), Mutex::default());
        let (optimized, variants) = (plan.clone(), only_filters_scans(plan).then(Variants::default));
        let entry =
            Arc::new(Entry { inputs, optimized, has_placeholders, costed, physical, variants, logical_bytes: bytes });
        own.push_back(Arc::clone(&entry));
        entries.insert(key, own);
        Some(entry)
    }
}

/// Remembers what the cost-based and physical phases made of one optimized plan.
pub(crate) struct CostMemo(Option<Arc<Entry>>);

impl CostMemo {
    /// A copy of the latest distributed plan, if that is valid in this session.
    pub(crate) fn physical(&self, session: &SessionState) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let known = self.0.as_ref().and_then(|entry| entry.physical.lock().clone());
        known.map_or(Ok(None), |plan| plan.for_run(session, &[]))
    }

    /// What `rewrite` gives, which is called unless the latest run had the statistics of `estimator`. In that case
    /// `estimator` becomes that run's, which has evaluated the plan's predicates on the samples already.
    pub(crate) fn costed(
        &self,
        session: &SessionState,
        estimator: &mut Estimator,
        rewrite: impl FnOnce(&Estimator) -> LogicalPlan,
    ) -> Result<LogicalPlan> {
        let Some(entry) = &self.0 else { return Ok(rewrite(estimator)) };
        if let Some((plan, known)) = entry.costed.lock().as_ref()
            && let Some(known) = known.with_statistics_of(estimator)
        {
            *estimator = known;
            return bind::tables(plan.clone(), session);
        }
        let plan = rewrite(estimator);
        // The phase skips its rules once the statement is cancelled or out of time.
        if checkpoint().is_ok() {
            *entry.costed.lock() = Some((plan.clone(), estimator.downgrade()));
        }
        Ok(plan)
    }
}

#[cfg(test)]
mod tests {
    use datafusion::{
        execution::SessionStateBuilder,
        logical_expr::{LogicalPlanBuilder, lit},
        prelude::SessionConfig,
    };

    use super::*;

    fn session(streams: usize) -> SessionState {
        let config = SessionConfig::new().with_option_extension(DistributedConfig::default());
        SessionStateBuilder::new().with_config(config.with_target_partitions(streams)).build()
    }

    fn select(text: &str) -> LogicalPlan {
        LogicalPlanBuilder::empty(true).project([lit(text).alias("x")]).unwrap().build().unwrap()
    }

    /// Whether the memo has the optimizer run, which gives a plan with this constant.
    fn optimizes(memo: &Memo, session: &SessionState, value: i64, constant: &str) -> bool {
        let mut called = false;
        let optimize = || {
            called = true;
            Ok(select(constant))
        };
        let (plan, _) = memo.optimized(session, &[ScalarValue::from(value)], optimize).unwrap();
        assert_eq!(plan, select(constant));
        called
    }

    #[test]
    fn a_plan_is_reused_only_in_its_place_and_with_the_same_inputs() {
        let (memo, two) = (Memo::unless(false), session(2));
        assert!(optimizes(&memo, &two, 1, "a"));
        assert!(optimizes(&memo.subquery(0), &two, 1, "b"));
        assert!(!optimizes(&memo, &two, 1, "a") && !optimizes(&memo.subquery(0), &two, 1, "b"));
        assert!(optimizes(&memo, &two, 2, "c"));
        assert!(optimizes(&memo, &session(4), 2, "d"));
        let mut hinted = session(4);
        hinted.config_mut().set_extension(Arc::new(DisabledRules::of("/*+ disable_rules(all) */").unwrap()));
        assert!(optimizes(&memo, &hinted, 2, "e"));
        assert!(!optimizes(&memo, &hinted, 2, "e"));
    }

    #[test]
    fn each_load_has_its_own_plan_while_there_is_room() {
        let (idle, mut loaded) = (session(64), session(16));
        loaded.config_mut().set_extension(Arc::new(ReducedStreams(16)));
        for (constant, is_replaced) in [("a".to_owned(), false), ("x".repeat(MAX_BYTES / 3), true)] {
            let memo = Memo::unless(false);
            let runs = [&idle, &loaded, &loaded, &idle].map(|session| optimizes(&memo, session, 1, &constant));
            assert_eq!(runs, [true, true, false, is_replaced]);
        }
    }

    #[test]
    fn only_a_generic_plan_is_kept_for_several_values_of_its_subqueries() {
        let session = session(2);
        for (parameters, kept) in [(vec![], 1), (vec![ScalarValue::from(7_i64)], MAX_ENTRIES as i64)] {
            let memo = Memo::unless(false).with_parameters(parameters);
            assert!((0..=kept).all(|value| optimizes(&memo, &session, value, &value.to_string())));
            assert!((1..=kept).all(|value| !optimizes(&memo, &session, value, &value.to_string())));
            assert!(optimizes(&memo, &session, 0, "0"));
        }
    }

    #[test]
    fn a_part_that_needs_its_parameters_is_optimized_for_each_value() {
        let (memo, session, calls) = (Memo::unless(false), session(2), Mutex::new(Vec::new()));
        for value in ["a", "b", "a"] {
            let optimize = |literals: &[ScalarValue]| -> Result<LogicalPlan> {
                calls.lock().push(literals.len());
                match literals.first() {
                    Some(literal) => Ok(select(&literal.to_string())),
                    None => Err(internal_datafusion_err!("no plan")),
                }
            };
            let part = memo.with_parameters(vec![ScalarValue::from(value)]).subquery(0);
            assert_eq!(part.optimized_with(&session, &[], optimize).unwrap().0, select(value));
        }
        assert_eq!(calls.into_inner(), [0, 1, 1]);
    }

    #[test]
    fn sharing_renumbers_subqueries_so_their_plans_are_kept_apart() {
        let (memo, session) = (Memo::unless(false), session(2));
        let places = [memo.clone(), memo.reading("r"), memo.reading("s"), memo.result("r")];
        for is_first_run in [true, false] {
            for (place, constant) in places.iter().zip(["a", "b", "c", "d"]) {
                assert_eq!(optimizes(&place.subquery(0), &session, 1, constant), is_first_run);
            }
        }
        memo.reading("r").keep_sharing(Sharing::Nothing);
        assert!(memo.sharing().is_none() && matches!(memo.reading("r").sharing(), Some(Sharing::Nothing)));
    }

    #[test]
    fn the_plans_of_a_statement_are_bounded() {
        let (memo, session, large) = (Memo::unless(false), session(2), "x".repeat(MAX_BYTES / 3));
        assert!(optimizes(&memo, &session, 1, &large) && !optimizes(&memo, &session, 1, &large));
        assert!((0..2).all(|_| optimizes(&memo.subquery(0), &session, 1, &large)));
        assert!((MAX_BYTES / 2..MAX_BYTES).contains(&memo.bytes()));
    }

    #[test]
    fn the_cost_based_phase_runs_once_for_each_optimized_plan() {
        let (memo, session) = (Memo::unless(false), session(2));
        let costed = |value: i64, constant: &str| {
            let (_, costs) = memo.optimized(&session, &[ScalarValue::from(value)], || Ok(select("a"))).unwrap();
            costs.costed(&session, &mut Estimator::default(), |_| select(constant)).unwrap()
        };
        assert_eq!([costed(1, "b"), costed(1, "c"), costed(2, "d")], ["b", "b", "d"].map(select));
    }
}
