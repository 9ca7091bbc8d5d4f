//! How much a plan will write, where its sources tell.
use ancho_control::placement::growth::Size;
use ancho_planner::catalog::{federation::stored_table, published::PublishedTable};
use datafusion::{
    catalog::TableProvider,
    datasource::source_as_provider,
    functions_table::generate_series::{GenerateSeriesTable, GenericSeriesState},
    logical_expr::{FetchType, LogicalPlan},
};

/// Filters, joins and aggregates count as empty: a wrong estimate would spread a small table.
pub(in crate::write) fn of_plan(plan: &LogicalPlan) -> Size {
    let (mut total, mut pending) = (Size::default(), vec![(plan, u64::MAX)]);
    while let Some((node, limit)) = pending.pop() {
        let limited = |fetch: Option<usize>| fetch.map_or(limit, |fetch| limit.min(fetch as u64));
        let limit = match node {
            LogicalPlan::TableScan(scan) if scan.filters.is_empty() => {
                let size = source_as_provider(&scan.source).ok().and_then(|source| of_source(source.as_ref()));
                let Size { rows, bytes } = size.unwrap_or_default();
                let (written, stored) = (plan.schema().fields().len(), scan.source.schema().fields().len().max(1));
                let bytes = if rows <= limit { bytes / stored as u64 * written.min(stored) as u64 } else { 0 };
                total.rows = total.rows.saturating_add(rows.min(limit));
                total.bytes = total.bytes.saturating_add(bytes);
                continue;
            }
            LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => limit,
            LogicalPlan::Sort(sort) => limited(sort.fetch),
            LogicalPlan::Limit(own) => match own.get_fetch_type() {
                Ok(FetchType::Literal(fetch)) if own.skip.is_none() => limited(fetch),
                _ => continue,
            },
            _ => continue,
        };
        pending.extend(node.inputs().into_iter().map(|input| (input, limit)));
    }
    total
}

fn of_source(source: &dyn TableProvider) -> Option<Size> {
    if let Some(table) = stored_table(source) {
        return Some(Size::of(table));
    }
    if let Some((rows, bytes)) = ancho_connectors::file::rows_and_bytes(source) {
        return Some(Size { rows, bytes });
    }
    let rows = if let Some(snapshot) = source.downcast_ref::<PublishedTable>() {
        snapshot.rows()
    } else if let Some(series) = source.downcast_ref::<GenerateSeriesTable>() {
        of_series(series)?
    } else {
        *source.statistics()?.num_rows.get_value()? as u64
    };
    Some(Size { rows, bytes: 0 })
}

fn of_series(series: &GenerateSeriesTable) -> Option<u64> {
    let generator = series.as_generator(1).ok()?;
    let generator = generator.read();
    let numbers = generator.as_any().downcast_ref::<GenericSeriesState<i64>>()?;
    let steps = numbers.end().checked_sub(*numbers.start())?.checked_div(*numbers.step())?;
    Some(u64::try_from(steps).ok()? + u64::from(numbers.include_end()))
}
