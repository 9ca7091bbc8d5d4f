//! Applies what foreign keys of the source did without a trace in its log.
//!
//! A cascade deletes the rows with a value, or clears that value. Cascades commute, so the stored rows take all those of
//! a piece at once. A changed row of the piece takes those that come after it.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{ClusterState, Table};
use ancho_core::error::{Error, Result};
use ancho_planner::{attempt::Attempt, refusal::PlanResult};
use ancho_sources::changes::{Cascade, Changes, Operation};
use arrow::{
    array::{ArrayRef, BooleanArray, RecordBatch, UInt64Array, new_null_array},
    compute::{cast, nullif, take_record_batch},
    datatypes::SchemaRef,
    row::{RowConverter, SortField},
};
use futures::{FutureExt, TryStreamExt};

use super::{
    keyed::{failed, filtered, typed},
    stage::{key_filter, stored_rows},
};
use crate::write::transaction::StreamTransaction;

/// The cascades of one column.
pub(super) struct Effect {
    schema: SchemaRef,
    column: usize,
    deletes: bool,
    converter: RowConverter,
    /// The row of the last cascade of each encoded value.
    last: BTreeMap<Vec<u8>, usize>,
    /// The same values, in ascending order.
    values: RecordBatch,
}

/// One for each column with cascades.
pub(super) fn effects(changes: &Changes) -> Result<Vec<Effect>> {
    let mut columns: BTreeMap<(usize, bool), Vec<usize>> = BTreeMap::new();
    for &Cascade { row, column } in &changes.cascades {
        columns.entry((column, changes.operations[row] == Operation::Delete)).or_default().push(row);
    }
    columns.into_iter().map(|((column, deletes), rows)| Effect::new(&changes.rows, column, deletes, &rows)).collect()
}

/// The changes without their cascades, and with what these do to the rows of earlier upserts.
pub(super) fn fold(changes: Changes) -> Result<Changes> {
    let effects = effects(&changes)?;
    if effects.is_empty() {
        return Ok(changes);
    }
    if !changes.unchanged.is_empty() {
        return Err(Error::internal("a stream with cascades has left out unchanged values"));
    }
    let mut is_kept = vec![true; changes.operations.len()];
    changes.cascades.iter().for_each(|cascade| is_kept[cascade.row] = false);
    let (mut columns, mut operations) = (changes.rows.columns().to_vec(), changes.operations);
    for effect in &effects {
        let last = effect.last_of(&columns[effect.column])?;
        let is_hit: Vec<bool> = last.iter().enumerate().map(|(row, last)| last.is_some_and(|at| at > row)).collect();
        if effect.deletes {
            for (operation, _) in operations.iter_mut().zip(is_hit).filter(|(_, is_hit)| *is_hit) {
                *operation = Operation::Delete;
            }
        } else {
            columns[effect.column] =
                nullif(columns[effect.column].as_ref(), &BooleanArray::from(is_hit)).map_err(failed)?;
        }
    }
    let operations =
        operations.into_iter().zip(&is_kept).filter(|(_, is_kept)| **is_kept).map(|(kept, _)| kept).collect();
    let rows = RecordBatch::try_new(changes.rows.schema(), columns).map_err(failed)?;
    Ok(Changes::new(filtered(&rows, is_kept)?, operations))
}

impl Effect {
    fn new(rows: &RecordBatch, column: usize, deletes: bool, cascades: &[usize]) -> Result<Self> {
        let all = rows.project(&[column]).map_err(failed)?;
        let field = SortField::new(rows.schema_ref().field(column).data_type().clone());
        let converter = RowConverter::new(vec![field]).map_err(failed)?;
        let encoded = converter.convert_columns(all.columns()).map_err(failed)?;
        let mut last = BTreeMap::new();
        for row in cascades {
            last.insert(encoded.row(*row).data().to_vec(), *row);
        }
        let places = UInt64Array::from_iter_values(last.values().map(|row| *row as u64));
        let values = take_record_batch(&all, &places).map_err(failed)?;
        Ok(Self { schema: rows.schema(), column, deletes, converter, last, values })
    }

    /// For each of these values, the row of its last cascade.
    fn last_of(&self, values: &ArrayRef) -> Result<Vec<Option<usize>>> {
        let values = cast(values, self.schema.field(self.column).data_type()).map_err(failed)?;
        let encoded = self.converter.convert_columns(&[values]).map_err(failed)?;
        Ok(encoded.iter().map(|value| self.last.get(value.data()).copied()).collect())
    }

    /// Changes the stored rows, as one write.
    pub(super) async fn stage(
        &self,
        transaction: &StreamTransaction,
        attempt: &Attempt,
        (state, table): (&ClusterState, &Arc<Table>),
    ) -> PlanResult<()> {
        let width = self.schema.fields().len();
        let (columns, at) = if self.deletes { (vec![self.column], 0) } else { (Vec::from_iter(0..width), self.column) };
        let mut write = transaction.write(state, table)?;
        let plan = stored_rows(table, &columns, key_filter(&self.values)?)?;
        let mut stored = attempt.stream(plan).boxed().await?;
        while let Some(batch) = stored.try_next().await? {
            let found = filtered(&batch, self.last_of(batch.column(at))?.iter().map(Option::is_some).collect())?;
            if self.deletes {
                write.delete(&found).await?;
            } else {
                let mut cleared = found.columns()[..width].to_vec();
                cleared[at] = new_null_array(self.schema.field(at).data_type(), found.num_rows());
                write.upsert(&typed(&self.schema, &cleared)?).await?;
            }
        }
        write.finish().await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{AsArray, Int32Array},
        datatypes::Int32Type,
    };

    use super::{super::merge, *};

    /// A key, a column whose cascades delete, and one whose cascades clear it.
    type Row = [Option<i32>; 3];

    fn change(operation: Operation, row: Row) -> Changes {
        let columns = ["id", "a", "b"].into_iter().zip(row).map(|(name, value)| {
            let column: ArrayRef = Arc::new(Int32Array::from(vec![value]));
            (name, column, true)
        });
        let rows = RecordBatch::try_from_iter_with_nullable(columns).unwrap();
        Changes::new(rows, vec![operation])
    }

    fn upsert(id: i32, a: Option<i32>, b: Option<i32>) -> Changes {
        change(Operation::Upsert, [Some(id), a, b])
    }

    fn cascade(column: usize, value: i32) -> Changes {
        let mut row: Row = [None; 3];
        row[column] = Some(value);
        let operation = if column == 1 { Operation::Delete } else { Operation::Upsert };
        Changes { cascades: vec![Cascade { row: 0, column }], ..change(operation, row) }
    }

    fn values(rows: &RecordBatch, column: usize) -> Vec<Option<i32>> {
        rows.column(column).as_primitive::<Int32Type>().iter().collect()
    }

    #[test]
    fn a_cascade_reaches_only_the_rows_before_it() {
        let changes = merge::join(vec![
            upsert(1, Some(7), None),
            upsert(2, None, Some(7)),
            cascade(1, 8),
            cascade(1, 7),
            upsert(3, Some(7), Some(7)),
            upsert(4, Some(8), Some(8)),
            cascade(2, 7),
            cascade(1, 8),
            upsert(5, Some(8), Some(7)),
        ])
        .unwrap();
        let found: Vec<_> =
            effects(&changes).unwrap().iter().map(|e| (e.column, e.deletes, values(&e.values, 0))).collect();
        assert_eq!(found, [(1, true, vec![Some(7), Some(8)]), (2, false, vec![Some(7)])]);

        let folded = fold(changes).unwrap();
        let deletes: Vec<bool> = folded.operations.iter().map(|operation| *operation == Operation::Delete).collect();
        assert_eq!(deletes, [true, false, false, true, false]);
        assert_eq!(values(&folded.rows, 0), [1, 2, 3, 4, 5].map(Some));
        assert_eq!(values(&folded.rows, 2), [None, None, None, Some(8), Some(7)]);
        assert!(folded.cascades.is_empty());
    }

    #[test]
    fn cascades_alone_leave_no_change() {
        let merged = merge::Merged::new(&fold(cascade(1, 7)).unwrap(), &[0]).unwrap();
        assert_eq!((merged.upserts().unwrap().num_rows(), merged.lookup_keys().unwrap().num_rows()), (0, 0));
    }
}
