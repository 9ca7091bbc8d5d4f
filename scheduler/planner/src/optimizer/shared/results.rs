//! Takes the gathered rows out of a plan and puts them back, so that the plan cache holds no rows.
use std::{collections::HashMap, sync::Arc};

use ancho_core::tree::PlanTree;
use datafusion::{
    common::{
        TableReference,
        tree_node::{Transformed, TransformedResult},
    },
    datasource::provider_as_source,
    error::Result,
    logical_expr::{LogicalPlan, TableSource},
};

use super::table::SharedTable;
use crate::scans::{for_each_scan, provider};

/// The shared results that a plan reads, by name.
pub(crate) struct Results(HashMap<TableReference, Sources>);

struct Sources {
    filled: Arc<dyn TableSource>,
    unfilled: Arc<dyn TableSource>,
}

impl Results {
    pub(crate) fn of(plan: &LogicalPlan) -> Result<Self> {
        let mut found = HashMap::new();
        for_each_scan(plan, |scan| {
            if let Some(table) = provider::<SharedTable>(scan) {
                let unfilled = provider_as_source(Arc::new(SharedTable::unfilled(scan.source.schema(), table.rows())));
                found.insert(scan.table_name.clone(), Sources { filled: Arc::clone(&scan.source), unfilled });
            }
        })?;
        Ok(Self(found))
    }

    /// The plan with only the row counts of these results. It can be optimized, but must not run.
    pub(crate) fn detach(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        self.bind(plan, |sources| &sources.unfilled)
    }

    /// The plan with their rows.
    pub(crate) fn attach(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        self.bind(plan, |sources| &sources.filled)
    }

    fn bind(&self, plan: LogicalPlan, source: fn(&Sources) -> &Arc<dyn TableSource>) -> Result<LogicalPlan> {
        if self.0.is_empty() {
            return Ok(plan);
        }
        plan.transform_plans_down(|mut node| {
            if let LogicalPlan::TableScan(scan) = &mut node
                && let Some(sources) = self.0.get(&scan.table_name)
            {
                scan.source = Arc::clone(source(sources));
                return Ok(Transformed::yes(node));
            }
            Ok(Transformed::no(node))
        })
        .data()
    }
}
