//! Adds a path's column to the scan that a document comes from, and to each node on the way up.
//!
//! Computing that column cannot fail, and it is NULL where the document is. So it may pass filters, policies and outer joins.
use std::sync::Arc;

use ancho_semantics::{functions::json::ConstantPath, workarounds::logical::unaliased};
use ancho_types::json_paths::{Lookup, Part, PathColumn, is_json};
use datafusion::{
    common::{Column, DFSchema},
    datasource::provider_as_source,
    error::Result,
    execution::SessionState,
    logical_expr::{Expr, LogicalPlan, Projection, TableScan, Union},
};

use super::with_inputs;
use crate::{catalog::table::AnchoTable, scans};

/// Most scan columns that one plan gets. Further paths are computed from the documents.
const MAX_COLUMNS: usize = 1024;
/// Most nodes between a call and its scan.
const MAX_DEPTH: usize = 64;

/// What is wanted of a column.
#[derive(Debug, Clone)]
pub(super) enum Wanted {
    /// Of documents: the value of `->>`.
    Text { keys: Vec<String>, lookup: Lookup },
    /// Of such values: one side of a cast.
    Part(Part),
}

/// A plan with one more column, and that column's name, which no other column of the whole plan has.
type Provided = Option<(LogicalPlan, String)>;

pub(super) struct Provider<'a> {
    session: &'a SessionState,
    columns: usize,
}

impl<'a> Provider<'a> {
    pub(super) fn new(session: &'a SessionState) -> Self {
        Self { session, columns: 0 }
    }

    /// Adds it to the one of a node's inputs that has `column`.
    pub(super) fn in_inputs(
        &mut self,
        inputs: &mut [LogicalPlan],
        column: &Column,
        wanted: &Wanted,
    ) -> Result<Option<Column>> {
        self.in_one_of(inputs, column, wanted, MAX_DEPTH)
    }

    fn in_one_of(
        &mut self,
        inputs: &mut [LogicalPlan],
        column: &Column,
        wanted: &Wanted,
        depth: usize,
    ) -> Result<Option<Column>> {
        for input in inputs {
            let Some(position) = input.schema().maybe_index_of_column(column) else { continue };
            let Some((plan, name)) = self.provide(input, position, wanted, depth)? else { break };
            *input = plan;
            return named(input, &name).map(Some);
        }
        Ok(None)
    }

    fn provide(&mut self, plan: &LogicalPlan, position: usize, wanted: &Wanted, depth: usize) -> Result<Provided> {
        let is_string = plan.schema().field(position).data_type().is_string();
        let Some(depth) = depth.checked_sub(1).filter(|_| is_string) else { return Ok(None) };
        let column = match plan {
            LogicalPlan::TableScan(scan) => return self.in_scan(scan, position, wanted),
            LogicalPlan::Projection(node) => return self.in_projection(node, position, wanted, depth),
            LogicalPlan::Union(node) => return self.in_union(node, position, wanted, depth),
            LogicalPlan::SubqueryAlias(node) => Column::from(node.input.schema().qualified_field(position)),
            LogicalPlan::Filter(_)
            | LogicalPlan::Join(_)
            | LogicalPlan::Limit(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::Window(_) => Column::from(plan.schema().qualified_field(position)),
            _ => return Ok(None),
        };
        let mut inputs: Vec<LogicalPlan> = plan.inputs().into_iter().cloned().collect();
        let Some(added) = self.in_one_of(&mut inputs, &column, wanted, depth)? else { return Ok(None) };
        Ok(Some((with_inputs(plan.clone(), inputs)?.recompute_schema()?, added.name)))
    }

    fn in_scan(&mut self, scan: &TableScan, position: usize, wanted: &Wanted) -> Result<Provided> {
        let field = scan.projected_schema.field(position);
        let path = match (wanted.clone(), PathColumn::of(field.name())) {
            (Wanted::Text { keys, lookup }, None) if is_json(field) && !keys.is_empty() => {
                PathColumn { column: field.name().clone(), keys, lookup, part: Part::Text }
            }
            (Wanted::Part(part), Some(text)) if text.part == Part::Text => PathColumn { part, ..text },
            _ => return Ok(None),
        };
        let mut names = scan.projected_schema.fields().iter().map(|field| field.name());
        if let Some(name) = names.find(|name| PathColumn::of(name).as_ref() == Some(&path)) {
            return Ok(Some((LogicalPlan::TableScan(scan.clone()), name.clone())));
        }
        let table = scans::provider::<AnchoTable>(scan).filter(|_| self.columns < MAX_COLUMNS);
        let Some(table) = table.filter(|table| table.takes_paths(self.session, &path.column)) else { return Ok(None) };
        self.columns += 1;
        let field = path.field(self.columns);
        let (name, (table, added)) = (field.name().clone(), table.with_path(field));
        let read = scan.projection.clone().unwrap_or_else(|| (0..scan.projected_schema.fields().len()).collect());
        let read: Vec<usize> = read.into_iter().map(|at| at + usize::from(at >= added)).chain([added]).collect();
        let mut scan = scan.clone();
        scan.source = provider_as_source(Arc::new(table));
        let schema = scan.source.schema().project(&read)?;
        scan.projected_schema = Arc::new(DFSchema::try_from_qualified_schema(scan.table_name.clone(), &schema)?);
        scan.projection = Some(read);
        Ok(Some((LogicalPlan::TableScan(scan), name)))
    }

    fn in_projection(&mut self, node: &Projection, position: usize, wanted: &Wanted, depth: usize) -> Result<Provided> {
        let defined = unaliased(&node.expr[position]);
        let mut wanted = wanted.clone();
        let source = match (defined.try_as_col(), ConstantPath::of(defined), &mut wanted) {
            (Some(column), ..) => column,
            (None, Some(part), Wanted::Text { keys, lookup }) if part.continues_with(keys, *lookup) => {
                *lookup = part.lookup.max(*lookup);
                *keys = [part.keys, std::mem::take(keys)].concat();
                let Some(document) = part.document.try_as_col() else { return Ok(None) };
                document
            }
            _ => return Ok(None),
        };
        let mut input = [node.input.as_ref().clone()];
        let Some(added) = self.in_one_of(&mut input, source, &wanted, depth)? else { return Ok(None) };
        let (name, expr) = (added.name.clone(), Expr::Column(added));
        let mut exprs = node.expr.clone();
        if !exprs.contains(&expr) {
            if node.schema.has_column_with_unqualified_name(&name) {
                return Ok(None);
            }
            exprs.push(expr);
        }
        let [input] = input;
        Ok(Some((LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(input))?), name)))
    }

    fn in_union(&mut self, node: &Union, position: usize, wanted: &Wanted, depth: usize) -> Result<Provided> {
        let (mut inputs, mut first) = (Vec::new(), None::<String>);
        for input in &node.inputs {
            let Some((plan, own)) = self.provide(input, position, wanted, depth)? else { return Ok(None) };
            let name = first.get_or_insert_with(|| own.clone());
            if node.schema.has_column_with_unqualified_name(name) {
                return Ok(Some((LogicalPlan::Union(node.clone()), name.clone())));
            }
            let mut exprs: Vec<Expr> = input.schema().columns().into_iter().map(Expr::Column).collect();
            exprs.push(Expr::Column(named(&plan, &own)?).alias(name.as_str()));
            inputs.push(Arc::new(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(plan))?)));
        }
        let Some((name, input)) = first.zip(inputs.first()) else { return Ok(None) };
        let added = input.schema().fields().last().map(|field| (None, Arc::clone(field)));
        let fields = node.schema.iter().map(|(qualifier, field)| (qualifier.cloned(), Arc::clone(field))).chain(added);
        let schema = Arc::new(DFSchema::new_with_metadata(fields.collect(), node.schema.metadata().clone())?);
        Ok(Some((LogicalPlan::Union(Union { inputs, schema }), name)))
    }
}

fn named(plan: &LogicalPlan, name: &str) -> Result<Column> {
    plan.schema().qualified_field_with_unqualified_name(name).map(Column::from)
}
