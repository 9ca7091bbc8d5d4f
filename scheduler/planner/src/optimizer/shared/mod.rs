//! A subplan that a statement repeats runs once, before the rest, if its result is small.
//!
//! This works on the plan as written, where the copies of a `WITH` query are still equal, also inside subqueries. The
//! result is gathered in the scheduler and travels with the plan of the one task that reads it. If anything about that
//! fails, the copies stay, so sharing raises no error of its own.
//!
//! * `repeats` – finds the copies and replaces them
//! * `demand` – which columns and rows they are read for
//! * `benefit` – whether sharing pays
//! * `table` – what the copies are replaced by; `results` keeps its rows out of the plan cache
pub(crate) mod benefit;
pub(crate) mod demand;
pub(crate) mod repeats;
mod results;
pub(crate) mod table;

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion::{datasource::TableProvider, error::Result, logical_expr::LogicalPlan};

pub(crate) use self::results::Results;
use self::table::SharedTable;

/// The name that `disable_rules` knows it by.
pub(crate) const NAME: &str = "ancho_share_subplans";

/// The decision to share a subplan. It holds no gathered rows, so it serves later runs too.
#[derive(Debug)]
pub(crate) struct Choice {
    /// Of its result. Scans are compared by name, so different results have different ones.
    pub(crate) name: String,
    pub(crate) subplan: LogicalPlan,
    /// Computes what the statement reads of the subplan: these `columns` of `schema`.
    pub(crate) query: LogicalPlan,
    pub(crate) columns: Vec<usize>,
    pub(crate) schema: SchemaRef,
    pub(crate) uses: usize,
    pub(crate) estimated_rows: f64,
    /// The optimized query, for `EXPLAIN`.
    pub(crate) text: String,
}

impl Choice {
    /// `plan` with scans of `table` for the copies, except inside the listed subqueries.
    pub(crate) fn reading(
        &self,
        plan: &LogicalPlan,
        table: SharedTable,
        except: &[LogicalPlan],
    ) -> Result<LogicalPlan> {
        let scan = table::scan(&self.name, Arc::new(table), &self.subplan)?;
        repeats::replace(plan.clone(), &self.subplan, except, &mut || Ok(scan.clone()))
    }

    pub(crate) fn unfilled(&self) -> SharedTable {
        SharedTable::unfilled(Arc::clone(&self.schema), self.estimated_rows as usize)
    }
}

/// Whether it stands for a shared result, and holds none of its rows.
pub(crate) fn is_placeholder(provider: &dyn TableProvider) -> bool {
    provider.downcast_ref::<SharedTable>().is_some_and(SharedTable::holds_no_rows)
}
