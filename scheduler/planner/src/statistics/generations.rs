//! Which collections of statistics a plan was made with. Columns that other queries add to one do not make it another.
use std::{sync::Arc, time::Instant};

use ancho_control::state::Table;
use datafusion::{execution::SessionState, logical_expr::LogicalPlan};

use super::{cache::Cache, needs};
use crate::distribute::topology::Topology;

/// Tables, and when their statistics were first collected.
#[derive(Debug, Default)]
pub(crate) struct Generations(Vec<(Arc<Table>, Instant)>);

impl Generations {
    /// `None` if the cache lacks something that the plan needs, so that a later run may find a better plan.
    pub(crate) fn of(session: &SessionState, plan: &LogicalPlan) -> Option<Self> {
        let cache = session.config().get_extension::<Cache>()?;
        let mut tables = Vec::new();
        for (table, needs) in needs::of_plan(plan) {
            if !needs.is_empty() && table.rows() > 0 {
                let known = cache.get(&table).filter(|known| needs.missing_from(known).is_empty())?;
                tables.push((table, known.collected));
            }
        }
        Some(Self(tables))
    }

    /// Whether none has been replaced, or is due for that at the session's version of its table.
    pub(crate) fn are_current(&self, session: &SessionState) -> bool {
        let (cache, now) = (session.config().get_extension::<Cache>(), Instant::now());
        let topology = session.config().get_extension::<Topology>();
        self.0.iter().all(|(table, collected)| {
            let table = topology.as_ref().and_then(|topology| topology.state.tables.get(&table.id)).unwrap_or(table);
            let known = cache.as_ref().and_then(|cache| cache.get(table));
            known.is_some_and(|known| known.collected == *collected && !known.is_stale(table, now))
        })
    }
}
