//! `refresh_mode: changes`: the files of the source are a log. Each row is a change: the table's columns, what is done (`_op`),
//! and its place in the log (`_position`: 1, 2, 3 … without gaps, over all files).
//!
//! The last position that was applied is committed with the rows, so no change is applied twice. Since there are no gaps, a change that
//! has not arrived yet is noticed, and nothing behind it is applied; and what comes again from before that position is a repetition.
use std::sync::Arc;

use ancho_control::state::Table;
use ancho_core::{
    error::{Error, Result},
    row_ids,
    spec::DatasetSpec,
};
use ancho_exec::plan::changes::NEW_COLUMN;
use ancho_planner::{attempt::Attempt, catalog::table::AnchoTable, refusal::PlanResult};
use arrow::{
    array::AsArray,
    datatypes::{DataType, Field, Int64Type, Schema, SchemaRef},
};
use datafusion::{
    catalog::TableProvider,
    common::{Column, JoinType},
    datasource::provider_as_source,
    functions_aggregate::expr_fn::{count, max, min},
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, cast, ident, lit, when},
};

const OPERATION: &str = "_op";
const POSITION: &str = "_position";
/// Operations in words, and in Debezium's letters.
const UPSERTS: [&str; 5] = ["insert", "update", "c", "u", "r"];
const DELETES: [&str; 2] = ["delete", "d"];

/// The columns of the table among those of its source. One without any value, as in CSV files of deletes, keeps the type that it has.
///
/// # Errors
/// `Invalid`: the source is no log of changes.
pub(super) fn columns(source: &Schema, former: Option<&Arc<Table>>) -> Result<SchemaRef> {
    let numbered =
        source.field_with_name(POSITION).is_ok_and(|f| f.data_type().is_integer() || f.data_type().is_null());
    if !numbered || source.field_with_name(OPERATION).is_err() {
        return Err(Error::invalid(format!(
            "`refresh_mode: changes` needs the columns {OPERATION} (a text) and {POSITION} (an integer) in the source"
        )));
    }
    let own = source.fields().iter().filter(|f| ![OPERATION, POSITION].contains(&f.name().as_str()));
    let typed = own.map(|field| {
        let stored = former.and_then(|table| table.schema.0.field_with_name(field.name()).ok());
        stored.filter(|_| field.data_type().is_null()).unwrap_or(field).clone()
    });
    Ok(Arc::new(Schema::new(typed.collect::<Vec<_>>())))
}

/// The stored columns and the position, which is an integer also in a log without rows, where no value shows that.
pub(super) fn with_position(stored: Option<&Schema>) -> SchemaRef {
    let stored = stored.into_iter().flat_map(|schema| schema.fields().iter().cloned());
    let position = Arc::new(Field::new(POSITION, DataType::Int64, true));
    Arc::new(Schema::new(stored.chain([position]).collect::<Vec<_>>()))
}

/// The last change that a table has of this very source; `None` if it is to be loaded from the beginning.
pub(super) fn applied(table: &Table, spec: &DatasetSpec) -> Option<i64> {
    table
        .dataset
        .as_ref()
        .filter(|dataset| spec.follows_changes() && dataset.from == spec.source.from.to_string())?
        .position
}

/// The input of the write that brings a table to the end of the log, and the position of that end. After `applied` it is changes of
/// stored rows; without, all rows.
///
/// # Errors
/// `Invalid`, naming the position, for a log that is not whole.
pub(super) async fn news(
    attempt: &Attempt,
    table: &Arc<Table>,
    source: Arc<dyn TableProvider>,
    applied: Option<i64>,
) -> PlanResult<(LogicalPlan, i64)> {
    let fields = table.schema.0.fields();
    let typed = fields
        .iter()
        .map(|f| (f.name().as_str(), f.data_type().clone()))
        .chain([(OPERATION, DataType::Utf8), (POSITION, DataType::Int64)]);
    let known = applied.unwrap_or(0);
    let new = LogicalPlanBuilder::scan("source", provider_as_source(source), None)?
        .project(typed.map(|(name, data_type)| cast(ident(name), data_type).alias(name)))?
        .filter(ident(POSITION).gt(lit(known)).or(unnumbered()))?
        // A change that was delivered twice is one change.
        .distinct()?;
    let end = Survey::of(attempt, table, new.clone()).await?.end(known)?;

    let new = new.filter(ident(POSITION).lt_eq(lit(end)))?;
    let of = |side: &str, column: &str| Expr::Column(Column::new(Some(side), column));
    let last = new
        .clone()
        .aggregate(table.primary_key.iter().map(ident), [max(ident(POSITION)).alias(POSITION)])?
        .alias("last")?;
    let winners =
        new.alias("log")?.join_on(last.build()?, JoinType::LeftSemi, [of("log", POSITION).eq(of("last", POSITION))])?;
    let values = fields.iter().map(|f| of("log", f.name()));
    let plan = if applied.is_none() {
        winners.filter(does(&UPSERTS))?.project(values)?
    } else {
        let stored = provider_as_source(Arc::new(AnchoTable::with_row_ids(Arc::clone(table))));
        let same_key = table.primary_key.iter().map(|column| of("log", column).eq(of("stored", column)));
        let names = row_ids::fields().iter().map(|f| of("stored", f.name()));
        winners
            .join_on(LogicalPlanBuilder::scan("stored", stored, None)?.build()?, JoinType::Left, same_key)?
            .project(values.chain(names).chain([does(&UPSERTS).alias(NEW_COLUMN)]))?
    };
    Ok((plan.build()?, end))
}

fn does(operations: &[&str]) -> Expr {
    ident(OPERATION).in_list(operations.iter().copied().map(lit).collect(), false).is_true()
}

fn unnumbered() -> Expr {
    ident(POSITION).is_null().or(ident(POSITION).lt(lit(1_i64)))
}

/// What the new changes are like; of each fault the first position.
#[derive(Debug)]
struct Survey {
    positions: i64,
    range: Option<(i64, i64)>,
    unnumbered: bool,
    contradicted: Option<i64>,
    malformed: Option<i64>,
}

impl Survey {
    async fn of(attempt: &Attempt, table: &Table, new: LogicalPlanBuilder) -> PlanResult<Self> {
        let position_if = |condition| when(condition, ident(POSITION)).end();
        let keyless = table.primary_key.iter().map(|column| ident(column).is_null());
        let malformed = keyless.fold(!does(&UPSERTS).or(does(&DELETES)), Expr::or);
        let each = [count(lit(1)).alias("changes"), min(position_if(malformed)?).alias("malformed")];
        let all = [
            count(ident(POSITION)),
            min(ident(POSITION)),
            max(ident(POSITION)),
            max(cast(unnumbered(), DataType::Int64)),
            min(position_if(ident("changes").gt(lit(1_i64)))?),
            min(ident("malformed")),
        ];
        let plan = new.aggregate([ident(POSITION)], each)?.aggregate(Vec::<Expr>::new(), all)?.build()?;
        let found = attempt.collect(plan).await?;
        let row = found
            .iter()
            .find(|batch| batch.num_rows() > 0)
            .ok_or_else(|| Error::internal("an aggregate has no row"))?;
        let value = |column: usize| row.column(column).as_primitive::<Int64Type>().iter().next().flatten();
        Ok(Self {
            positions: value(0).unwrap_or(0),
            range: value(1).zip(value(2)),
            unnumbered: value(3) == Some(1),
            contradicted: value(4),
            malformed: value(5),
        })
    }

    /// The last position, if the changes go on from `known` without a fault.
    fn end(&self, known: i64) -> Result<i64> {
        let fault = match *self {
            Self { unnumbered: true, .. } => format!("a change has no {POSITION} of 1 or more"),
            Self { contradicted: Some(at), .. } => format!("different changes have {POSITION} {at}"),
            Self { malformed: Some(at), .. } => {
                format!("change {at} needs a key without NULL, and insert, update or delete as its {OPERATION}")
            }
            Self { range: Some((first, _)), .. } if first - 1 > known => format!(
                "changes {} to {} are missing; add their files, or load a new log with `mode: file_create`",
                known + 1,
                first - 1
            ),
            Self { range: Some((first, last)), positions, .. } if last - known > positions => {
                format!("{} of the changes {first} to {last} are missing; add their files", last - known - positions)
            }
            Self { range, .. } => return Ok(range.map_or(known, |(_, last)| last)),
        };
        Err(Error::invalid(format!("no change was applied: {fault}")))
    }
}
