//! Salting: an extra join key that spreads the rows of hot keys over all tasks of a shuffled join.
//!
//! | rows with  | salt on the skewed input                   | salt on the other input     |
//! |------------|--------------------------------------------|-----------------------------|
//! | a hot key  | 0, 1, 2, … in turn, by key and by stream   | one copy for each salt      |
//! | a NULL key | 0, -1, -2, … in turn; they match nothing   | the same                    |
//! | other keys | 0                                          | 0                           |
//!
//! The first row of a hot key gets salt 0. So a row of the other input has a match if and only if its copy with salt 0
//! has one, which outer, semi and anti joins rely on. No filter may therefore run between this node and its join.
use std::{
    fmt::{self, Formatter},
    iter,
    sync::Arc,
};

use ancho_core::error::Error;
use arrow::{
    array::{ArrayRef, BooleanArray, Int32Array, RecordBatch},
    buffer::NullBuffer,
    compute::filter_record_batch,
    datatypes::{DataType, Field, Schema, SchemaRef},
    row::{RowConverter, Rows, SortField},
};
use datafusion::{
    common::{ColumnStatistics, Statistics, tree_node::TreeNodeRecursion},
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
        metrics::{ExecutionPlanMetricsSet, MetricsSet},
        statistics::{ChildStats, StatisticsArgs},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;

use ancho_semantics::figures::{Figures, counted};

/// How one input of a join is salted.
#[derive(Clone, PartialEq, Message)]
pub struct Salting {
    /// The indexes of the key columns.
    #[prost(uint64, repeated, tag = "1")]
    pub columns: Vec<u64>,
    /// As [`encode_keys`] gives them.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub hot_keys: Vec<Vec<u8>>,
    /// The number of salts.
    #[prost(int32, tag = "3")]
    pub salts: i32,
    /// This is not the skewed input: its rows with hot keys are copied.
    #[prost(bool, tag = "4")]
    pub replicates: bool,
}

/// One byte string for each row of the key columns; equal keys of one type have equal bytes.
///
/// # Errors
/// A type has no row format.
pub fn encode_keys(columns: &[ArrayRef]) -> Result<Rows> {
    let fields = columns.iter().map(|column| SortField::new(column.data_type().clone()));
    Ok(RowConverter::new(fields.collect())?.convert_columns(columns)?)
}

/// Appends the salt to its input's columns.
#[derive(Debug)]
pub struct SaltExec {
    input: Arc<dyn ExecutionPlan>,
    salting: Arc<Salting>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl SaltExec {
    /// Over an input of a join.
    ///
    /// # Errors
    /// There is no salt, or the input lacks a key column.
    pub fn try_new(input: Arc<dyn ExecutionPlan>, salting: Salting) -> Result<Self> {
        let mut fields = input.schema().fields().to_vec();
        if salting.salts < 1 || salting.columns.iter().any(|column| *column >= fields.len() as u64) {
            return Err(Error::internal("a salting does not fit its input").into());
        }
        let name = if salting.replicates { "__ancho_replica" } else { "__ancho_salt" };
        fields.push(Arc::new(Field::new(name, DataType::Int32, false)));
        let schema = Arc::new(Schema::new_with_metadata(fields, input.schema().metadata().clone()));
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(input.output_partitioning().partition_count()),
            input.pipeline_behavior(),
            input.boundedness(),
        ));
        Ok(Self { input, salting: Arc::new(salting), properties, metrics: ExecutionPlanMetricsSet::new() })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        self.salting.encode_to_vec()
    }

    pub(super) fn decode(bytes: &[u8], inputs: &[Arc<dyn ExecutionPlan>]) -> Result<Self> {
        match (Salting::decode(bytes), inputs) {
            (Ok(salting), [input]) => Self::try_new(Arc::clone(input), salting),
            _ => Err(Error::internal("SaltExec cannot be decoded").into()),
        }
    }
}

impl DisplayAs for SaltExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        let Salting { hot_keys, salts, replicates, .. } = self.salting.as_ref();
        let mode = if *replicates { "replicate" } else { "spread" };
        write!(f, "SaltExec: mode={mode}, hot_keys={}, salts={salts}", hot_keys.len())
    }
}

impl ExecutionPlan for SaltExec {
    fn name(&self) -> &'static str {
        "SaltExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children.pop().ok_or_else(|| Error::internal("SaltExec needs one input"))?;
        Ok(Arc::new(Self::try_new(input, Salting::clone(&self.salting))?))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut salter = Salter::new(Arc::clone(&self.salting), self.schema());
        let salted = self.input.execute(partition, context)?.map(move |batch| salter.salt(&batch?));
        let rows = RecordBatchStreamAdapter::new(self.schema(), salted.map_ok(stream::iter).try_flatten());
        Ok(counted(Box::pin(rows), Figures::of_passage(&self.metrics, partition)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::clone(&inputs[0]).to_inexact();
        statistics.column_statistics.push(ColumnStatistics::new_unknown());
        Ok(Arc::new(statistics))
    }
}

type Batches = Box<dyn Iterator<Item = Result<RecordBatch>> + Send>;

/// Salts the batches of one stream.
struct Salter {
    salting: Arc<Salting>,
    schema: SchemaRef,
    /// The next salt of each hot key.
    next: Vec<i32>,
    next_null: i32,
}

impl Salter {
    fn new(salting: Arc<Salting>, schema: SchemaRef) -> Self {
        Self { next: vec![0; salting.hot_keys.len()], next_null: 0, salting, schema }
    }

    /// The batch with its salts, and then the copies of its hot rows.
    fn salt(&mut self, batch: &RecordBatch) -> Result<Batches> {
        let Salting { columns, hot_keys, salts: count, replicates } = self.salting.as_ref();
        let advance = |next: &mut i32| {
            let salt = *next;
            *next = if salt + 1 < *count { salt + 1 } else { 0 };
            salt
        };
        let keys: Vec<ArrayRef> = columns.iter().map(|column| Arc::clone(batch.column(*column as usize))).collect();
        let (mut salts, mut copied) = (vec![0; batch.num_rows()], vec![false; batch.num_rows()]);
        if !hot_keys.is_empty() {
            for (row, key) in encode_keys(&keys)?.iter().enumerate() {
                match hot_keys.iter().position(|hot| hot.as_slice() == key.data()) {
                    Some(_) if *replicates => copied[row] = true,
                    Some(hot) => salts[row] = advance(&mut self.next[hot]),
                    None => {}
                }
            }
        }
        let valid = keys.iter().fold(None, |all, key| NullBuffer::union(all.as_ref(), key.logical_nulls().as_ref()));
        if let Some(valid) = valid {
            for row in (0..valid.len()).filter(|row| valid.is_null(*row)) {
                (salts[row], copied[row]) = (-advance(&mut self.next_null), false);
            }
        }
        let first = iter::once(with_salts(batch, &self.schema, salts));
        if !copied.contains(&true) {
            return Ok(Box::new(first));
        }
        let (hot, schema) = (filter_record_batch(batch, &BooleanArray::from(copied))?, Arc::clone(&self.schema));
        let copies = (1..*count).map(move |salt| with_salts(&hot, &schema, vec![salt; hot.num_rows()]));
        Ok(Box::new(first.chain(copies)))
    }
}

fn with_salts(batch: &RecordBatch, schema: &SchemaRef, salts: Vec<i32>) -> Result<RecordBatch> {
    let mut columns = batch.columns().to_vec();
    columns.push(Arc::new(Int32Array::from(salts)));
    Ok(RecordBatch::try_new(Arc::clone(schema), columns)?)
}

#[cfg(test)]
mod tests {
    use arrow::{array::AsArray, datatypes::Int32Type};
    use datafusion::{datasource::memory::MemorySourceConfig, physical_plan::collect};

    use super::*;

    /// Keys and salts of two equal batches, with 7 and 8 as hot keys, after a trip through the codec.
    async fn salted(replicates: bool, keys: Vec<Option<i32>>) -> Vec<(Option<i32>, i32)> {
        let hot = encode_keys(&[Arc::new(Int32Array::from(vec![7, 8])) as ArrayRef]).unwrap();
        let hot_keys = hot.iter().map(|key| key.data().to_vec()).collect();
        let batch = RecordBatch::try_from_iter([("k", Arc::new(Int32Array::from(keys)) as ArrayRef)]).unwrap();
        let input: Arc<dyn ExecutionPlan> =
            MemorySourceConfig::try_new_exec(&[vec![batch.clone(); 2]], batch.schema(), None).unwrap();
        let salting = Salting { columns: vec![0], hot_keys, salts: 3, replicates };
        let bytes = SaltExec::try_new(Arc::clone(&input), salting).unwrap().encode();
        let node = SaltExec::decode(&bytes, &[input]).unwrap();
        let mut rows = Vec::new();
        for batch in collect(Arc::new(node), Arc::default()).await.unwrap() {
            let [keys, salts] = [0, 1].map(|column| batch.column(column).as_primitive::<Int32Type>());
            rows.extend(keys.iter().zip(salts.values().iter().copied()));
        }
        rows
    }

    #[tokio::test]
    async fn each_hot_key_takes_the_salts_in_turn_from_zero() {
        let rows = salted(false, vec![Some(7), Some(1), Some(7), None, Some(8)]).await;
        let salts: Vec<i32> = rows.into_iter().map(|(_, salt)| salt).collect();
        assert_eq!(salts, [0, 0, 1, 0, 0, 2, 0, 0, -1, 1]);
    }

    #[tokio::test]
    async fn only_hot_keys_are_copied() {
        let rows = salted(true, vec![Some(1), Some(7), None]).await;
        assert_eq!(rows[..5], [(Some(1), 0), (Some(7), 0), (None, 0), (Some(7), 1), (Some(7), 2)]);
        assert_eq!(rows[5..], [(Some(1), 0), (Some(7), 0), (None, -1), (Some(7), 1), (Some(7), 2)]);
    }
}
