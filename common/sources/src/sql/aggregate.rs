//! Writes an aggregation as a query.
use ancho_exec::plan::source_scan::provider::{Aggregation, Output};
use datafusion::logical_expr::TableProviderFilterPushDown;

use super::Translator;

/// Databases limit the columns of a query.
const MAX_OUTPUTS: usize = 256;

impl Translator<'_> {
    /// The query, which ends with its `GROUP BY`. `operand` writes the column of an output, if the database computes
    /// that output exactly.
    pub(crate) fn aggregate(
        &self,
        table: &str,
        aggregation: &Aggregation,
        operand: impl Fn(&Output) -> Option<String>,
    ) -> Option<String> {
        let Aggregation { filters, outputs, .. } = aggregation;
        let is_exact = filters.iter().all(|filter| self.pushdown(filter) == TableProviderFilterPushDown::Exact);
        if !is_exact || !(1..=MAX_OUTPUTS).contains(&outputs.len()) {
            return None;
        }
        let (mut selected, mut keys) = (Vec::new(), Vec::new());
        for (index, output) in outputs.iter().enumerate() {
            selected.push(match output {
                Output::Key(_) => {
                    keys.push((index + 1).to_string());
                    operand(output)?
                }
                Output::CountRows => "count(*)".to_owned(),
                Output::Count(_) => format!("count({})", operand(output)?),
                // The total of small integers is a decimal too.
                Output::Sum(_) => format!("sum({}) + CAST(0 AS DECIMAL)", operand(output)?),
                Output::Min(_) => format!("min({})", operand(output)?),
                Output::Max(_) => format!("max({})", operand(output)?),
            });
        }
        let filter = self.conjunction(filters).map(|filter| format!(" WHERE {filter}")).unwrap_or_default();
        let grouping = if keys.is_empty() { "" } else { " GROUP BY " };
        Some(format!("SELECT {} FROM {table}{filter}{grouping}{}", selected.join(", "), keys.join(", ")))
    }
}
