//! What the cost-based and physical phases made of a generic plan, for each range of estimates.
use std::{collections::VecDeque, sync::Arc};

use ancho_core::limits::watch::checkpoint;
use ancho_exec::plan::parameters;
use datafusion::{
    common::ScalarValue, error::Result, execution::SessionState, logical_expr::LogicalPlan,
    physical_plan::ExecutionPlan,
};
use metrics::counter;
use parking_lot::Mutex;

use super::{bind, inspect::size, physical::PhysicalPlan};
use crate::statistics::{Estimator, Generations, WeakEstimator};

/// A variant serves values whose estimates are within this factor of its own.
const RANGE: f64 = 4.0;
/// The factor for a filter that keeps more than so many rows, where a worse plan costs more than planning.
const NARROW_RANGE: (f64, f64) = (2.0, 1e6);
/// Beyond these limits the least recently used variants are dropped.
const MAX_VARIANTS: usize = 16;
const MAX_BYTES: usize = 4 << 20;
/// Runs that do not try again after a distributed plan could not be kept.
const PAUSE: u32 = 16;

/// The most recently used is last.
#[derive(Debug, Default)]
pub(crate) struct Variants(Mutex<VecDeque<Arc<Variant>>>);

#[derive(Debug)]
pub(crate) struct Variant {
    /// The rows that each filter with a parameter was estimated to keep.
    estimates: Vec<f64>,
    estimator: WeakEstimator,
    /// After the cost-based phase.
    plan: LogicalPlan,
    logical_bytes: usize,
    physical: Mutex<Option<Arc<PhysicalPlan>>>,
    pause: Mutex<u32>,
}

/// The rows that each filter with a parameter keeps.
pub(crate) fn estimates(optimized: &LogicalPlan, estimator: &Estimator) -> Vec<f64> {
    let (mut rows, mut open) = (Vec::new(), vec![optimized]);
    while let Some(node) = open.pop() {
        if matches!(node, LogicalPlan::Filter(filter) if parameters::occur_in(&filter.predicate)) {
            rows.push(estimator.rows(node));
        }
        open.extend(node.inputs());
    }
    rows
}

fn are_in_range(then: &[f64], now: &[f64]) -> bool {
    then.len() == now.len()
        && then.iter().zip(now).all(|(then, now)| {
            let (low, high) = (then.min(*now), then.max(*now));
            high <= low * if high > NARROW_RANGE.1 { NARROW_RANGE.0 } else { RANGE }
        })
}

impl Variants {
    pub(super) fn bytes(&self) -> usize {
        self.0.lock().iter().map(|variant| variant.bytes()).sum()
    }

    /// A variant for these estimates and the statistics of `estimator`. If there is none, `rewrite` gives its plan.
    pub(crate) fn for_estimates(
        &self,
        estimates: Vec<f64>,
        estimator: &Estimator,
        rewrite: impl FnOnce() -> LogicalPlan,
    ) -> Arc<Variant> {
        if let Some(known) = self.find(&estimates, estimator) {
            counter!("ancho_scheduler_generic_plan_hits_total").increment(1);
            return known;
        }
        counter!("ancho_scheduler_generic_plan_replans_total").increment(1);
        let plan = rewrite();
        let variant = Arc::new(Variant {
            estimates,
            estimator: estimator.downgrade(),
            logical_bytes: size(&plan).unwrap_or(MAX_BYTES),
            plan,
            physical: Mutex::default(),
            pause: Mutex::default(),
        });
        // The phase skips its rules once the statement is cancelled or out of time.
        if checkpoint().is_ok() {
            let mut all = self.0.lock();
            while all.len() >= MAX_VARIANTS || all.iter().map(|known| known.bytes()).sum::<usize>() > MAX_BYTES {
                all.pop_front();
            }
            all.push_back(Arc::clone(&variant));
        }
        variant
    }

    fn find(&self, estimates: &[f64], estimator: &Estimator) -> Option<Arc<Variant>> {
        let mut all = self.0.lock();
        let found = all.iter().rposition(|known| {
            are_in_range(&known.estimates, estimates) && known.estimator.with_statistics_of(estimator).is_some()
        })?;
        let found = all.remove(found)?;
        all.push_back(Arc::clone(&found));
        Some(found)
    }
}

impl Variant {
    fn bytes(&self) -> usize {
        self.logical_bytes + self.physical.lock().as_ref().map_or(0, |plan| plan.bytes())
    }

    /// Its logical plan with the session's versions of the tables. The parameters are still to be bound.
    pub(crate) fn plan(&self, session: &SessionState) -> Result<LogicalPlan> {
        bind::tables(self.plan.clone(), session)
    }

    /// A copy of its distributed plan with these values, if that is valid in this session and for them.
    pub(crate) fn physical(
        &self,
        session: &SessionState,
        values: &[ScalarValue],
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let known = self.physical.lock().clone();
        known.map_or(Ok(None), |plan| plan.for_run(session, values))
    }

    /// Whether this run should try to make a distributed plan for all values.
    pub(crate) fn wants_physical(&self, session: &SessionState) -> bool {
        let mut pause = self.pause.lock();
        let is_paused = *pause > 0;
        *pause = pause.saturating_sub(1);
        !is_paused && PhysicalPlan::may_be_kept_in(session)
    }

    /// Notes that such a try was in vain.
    pub(crate) fn pause(&self) {
        *self.pause.lock() = PAUSE;
    }

    /// Keeps the distributed plan of `logical`, and returns its copy for this run. `None` if it cannot be bound or kept.
    pub(crate) fn keep_physical(
        &self,
        session: &SessionState,
        (logical, statistics): (&LogicalPlan, Generations),
        physical: &Arc<dyn ExecutionPlan>,
        values: &[ScalarValue],
    ) -> Option<Arc<dyn ExecutionPlan>> {
        let plan = PhysicalPlan::of(session, logical, physical, statistics)?;
        let own = plan.for_first_run(values).ok()?;
        if plan.bytes() > MAX_BYTES || checkpoint().is_err() || !parameters::are_bound(&own).ok()? {
            return None;
        }
        *self.physical.lock() = Some(Arc::new(plan));
        Some(own)
    }
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::LogicalPlanBuilder;

    use super::*;

    fn is_planned(variants: &Variants, estimates: &[f64]) -> bool {
        let mut is_called = false;
        variants.for_estimates(estimates.to_vec(), &Estimator::default(), || {
            is_called = true;
            LogicalPlanBuilder::empty(true).build().unwrap()
        });
        is_called
    }

    #[test]
    fn a_plan_is_made_again_when_an_estimate_leaves_its_range() {
        let variants = Variants::default();
        for (estimates, expected) in [
            ([100.0, 8.0], true),
            ([400.0, 2.0], false),
            ([100.0, 33.0], true),
            ([25.0, 8.0], false),
            ([2e6, 8.0], true),
            ([4e6, 8.0], false),
            ([5e6, 8.0], true),
        ] {
            assert_eq!(is_planned(&variants, &estimates), expected, "{estimates:?}");
        }
    }

    #[test]
    fn the_least_recently_used_variant_is_dropped() {
        let variants = Variants::default();
        assert!(is_planned(&variants, &[1.0]));
        for exponent in 1..=16 {
            assert!(is_planned(&variants, &[10_f64.powi(exponent)]) && !is_planned(&variants, &[1.0]));
        }
        assert!(!is_planned(&variants, &[100.0]) && is_planned(&variants, &[10.0]));
    }
}
