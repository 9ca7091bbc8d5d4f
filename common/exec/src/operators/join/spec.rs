//! What a join computes, as read from its plan node.
use std::sync::{Arc, atomic::AtomicBool};

use ancho_semantics::asof;
use arrow::{
    array::{ArrayRef, RecordBatch, make_comparator, new_empty_array},
    compute::SortOptions,
    datatypes::SchemaRef,
};
use datafusion::{
    common::{JoinSide, JoinType, NullEquality, utils::normalize_float_zero},
    error::Result,
    physical_expr::{PhysicalExpr, expressions::Column},
    physical_expr_common::physical_expr::is_volatile,
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        joins::{
            HashJoinExec, NestedLoopJoinExec, PartitionMode,
            utils::{ColumnIndex, JoinFilter, build_join_schema},
        },
    },
};

use super::{
    HASH_JOIN, OR_JOIN, RANGE_JOIN, SPILLING_JOIN, Switches,
    conditions::{Conditions, Reader, always},
};

/// The parts of all streams together. Each holds up to three file descriptors, of which a process may have only 1,024.
const TOTAL_PARTS: usize = 48;

/// The left input is the build side, the right one the probe side.
#[derive(Debug, Clone)]
pub(super) struct Spec {
    pub(super) kind: JoinType,
    pub(super) build_keys: Vec<Arc<dyn PhysicalExpr>>,
    pub(super) probe_keys: Vec<Arc<dyn PhysicalExpr>>,
    pub(super) filter: Option<JoinFilter>,
    /// What an index can search of the filter.
    pub(super) conditions: Option<Arc<Conditions>>,
    pub(super) nulls_match: bool,
    /// A left anti join with the semantics of `NOT IN`.
    pub(super) null_aware: bool,
    pub(super) build_schema: SchemaRef,
    pub(super) probe_schema: SchemaRef,
    pub(super) schema: SchemaRef,
    /// The source of each column of `schema`.
    pub(super) columns: Vec<ColumnIndex>,
    /// Whether the plan may rely on the output having the order of the probe side.
    pub(super) ordered: bool,
    /// Whether it may also rely on the matches of a probe row having the order of the build side.
    pub(super) matches_ordered: bool,
    /// The consumer copies the strings that it keeps, so the output need not have its own.
    pub(super) shares_strings: Arc<AtomicBool>,
    pub(super) spills: bool,
    /// Into how many parts spilled rows are split at a time.
    pub(super) parts: usize,
}

impl Spec {
    /// `None` unless each pair of keys has one type, whose values can be compared.
    pub(super) fn of(join: &HashJoinExec, switches: &Switches) -> Option<Self> {
        let (build_schema, probe_schema) = (join.left().schema(), join.right().schema());
        for (build, probe) in join.on() {
            let data_type = build.data_type(&build_schema).ok()?;
            let empty = new_empty_array(&data_type);
            if data_type != probe.data_type(&probe_schema).ok()?
                || make_comparator(empty.as_ref(), empty.as_ref(), SortOptions::default()).is_err()
            {
                return None;
            }
        }
        let (build_keys, probe_keys) = join.on().iter().cloned().unzip();
        let (ordered, build) = (passes_order_on(join), join.left());
        let streams = join.right().output_partitioning().partition_count();
        let spec = Self {
            build_keys,
            probe_keys,
            filter: join.filter().cloned(),
            nulls_match: join.null_equality() == NullEquality::NullEqualsNull,
            null_aware: join.null_aware,
            ordered,
            matches_ordered: ordered && (build.output_ordering().is_some() || passes_order_on(build.as_ref())),
            parts: (TOTAL_PARTS / streams.max(1)).clamp(4, 16),
            ..Self::without_keys(join, *join.join_type(), join.projection.as_deref(), switches)
        };
        let mut spec = spec.with_keys_from_probe().with_conditions(switches)?;
        // One sort serves all streams, each of which would otherwise split, index or sort every part.
        let is_shared = *join.partition_mode() == PartitionMode::CollectLeft && streams > 1;
        if is_shared && spec.asof().is_some_and(|conditions| conditions.can_merge()) {
            spec.parts = 1;
        }
        Some(spec)
    }

    /// An inner join's integer keys are the same on both sides, and the build side then need not keep them.
    fn with_keys_from_probe(mut self) -> Self {
        for (build, probe) in self.build_keys.iter().zip(&self.probe_keys) {
            if let (Some(build), Some(probe)) = (build.downcast_ref::<Column>(), probe.downcast_ref::<Column>())
                && self.kind == JoinType::Inner
                && self.build_schema.field(build.index()).data_type().is_integer()
            {
                let copies =
                    self.columns.iter_mut().filter(|own| own.side == JoinSide::Left && own.index == build.index());
                copies.for_each(|own| *own = ColumnIndex { index: probe.index(), side: JoinSide::Right });
            }
        }
        self
    }

    /// No switch leaves the loops to DataFusion. To spill, it executes its build input again, which a scan or a shuffle
    /// does not allow, and each stream decides alone which build rows have a match.
    pub(super) fn of_loops(join: &NestedLoopJoinExec, switches: &Switches) -> Option<Self> {
        let mut spec = Self::without_keys(join, *join.join_type(), join.projection().as_deref(), switches);
        spec.filter = Some(join.filter().cloned().unwrap_or_else(always));
        spec.with_conditions(switches)
    }

    fn without_keys(
        join: &dyn ExecutionPlan,
        kind: JoinType,
        projection: Option<&[usize]>,
        switches: &Switches,
    ) -> Self {
        let inputs = join.children();
        let (build_schema, probe_schema) = (inputs[0].schema(), inputs[1].schema());
        let (_, mut columns) = build_join_schema(&build_schema, &probe_schema, &kind);
        if let Some(projection) = projection {
            columns = projection.iter().map(|index| columns[*index].clone()).collect();
        }
        Self {
            kind,
            build_keys: Vec::new(),
            probe_keys: Vec::new(),
            filter: None,
            conditions: None,
            nulls_match: false,
            null_aware: false,
            build_schema,
            probe_schema,
            schema: join.schema(),
            columns,
            ordered: false,
            matches_ordered: false,
            shares_strings: Arc::default(),
            spills: switches.is_on(SPILLING_JOIN),
            parts: 1,
        }
    }

    /// No switch applies to an ASOF join, which DataFusion lacks: it would fail on the marker.
    fn with_conditions(mut self, switches: &Switches) -> Option<Self> {
        let conditions = match &self.filter {
            Some(filter) if asof::is_marked(filter) => {
                let conditions = Conditions::of_asof(filter).filter(|_| asof::searches_left(self.kind, filter))?;
                self.filter = Some(conditions.filter.clone());
                Some(conditions)
            }
            _ if !switches.is_on(HASH_JOIN) => return self.build_keys.is_empty().then_some(self),
            Some(filter) if !self.null_aware => {
                let reader = Reader::new(filter, switches.is_on(RANGE_JOIN), switches.is_on(OR_JOIN));
                Conditions::of(reader, !self.build_keys.is_empty(), !self.returns_pairs())
            }
            _ => None,
        };
        self.conditions = conditions.map(Arc::new);
        Some(self)
    }

    /// The conditions, if this is an ASOF join.
    pub(super) fn asof(&self) -> Option<&Arc<Conditions>> {
        self.conditions.as_ref().filter(|conditions| conditions.is_asof)
    }

    /// The same, if its build side is spilled as one part, which is sorted before any stream probes it.
    pub(super) fn presorted(&self) -> Option<&Arc<Conditions>> {
        self.asof().filter(|_| self.parts == 1)
    }

    /// Whether the output or the filter has this column of the build side.
    pub(super) fn reads_build(&self, index: usize) -> bool {
        let mut read = self.columns.iter().chain(self.filter.iter().flat_map(JoinFilter::column_indices));
        read.any(|column| column.side == JoinSide::Left && column.index == index)
    }

    /// Whether a step is short whatever the values are: it computes nothing, hashes no strings and copies no lists.
    pub(super) fn has_short_steps(&self) -> bool {
        let is_plain = |key: &Arc<dyn PhysicalExpr>| {
            key.is::<Column>() && key.data_type(&self.probe_schema).is_ok_and(|key| key.is_primitive())
        };
        self.filter.is_none()
            && self.probe_keys.iter().all(is_plain)
            && self.schema.fields().iter().all(|field| !field.data_type().is_nested())
    }

    /// Whether a build side could serve another run over the same rows.
    pub(super) fn can_keep_build(&self) -> bool {
        !self.tracks_build() && !self.build_keys.iter().any(is_volatile)
    }

    pub(super) fn returns_pairs(&self) -> bool {
        matches!(self.kind, JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full)
    }

    /// Whether the result depends only on which keys the build side has.
    pub(super) fn needs_only_keys(&self) -> bool {
        self.filter.is_none() && !self.returns_pairs() && !self.tracks_build()
    }

    /// Whether the result depends on which build rows have a match. Those rows come out last.
    pub(super) fn tracks_build(&self) -> bool {
        use JoinType::{Full, Left, LeftAnti, LeftMark, LeftSemi};
        matches!(self.kind, Left | Full | LeftSemi | LeftAnti | LeftMark)
    }

    /// Whether the result depends on which probe rows have a match.
    pub(super) fn tracks_probe(&self) -> bool {
        use JoinType::{Full, Right, RightAnti, RightMark, RightSemi};
        matches!(self.kind, Right | Full | RightSemi | RightAnti | RightMark)
    }
}

/// A projection may have dropped the sort key while the rows still owe their order to it, so this looks further down.
fn passes_order_on(node: &dyn ExecutionPlan) -> bool {
    let mut inputs = node.children().into_iter().zip(node.maintains_input_order());
    inputs.any(|(input, kept)| kept && (input.output_ordering().is_some() || passes_order_on(input.as_ref())))
}

/// The values of the keys, with one form of zero.
pub(super) fn evaluate(keys: &[Arc<dyn PhysicalExpr>], batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
    keys.iter().map(|key| Ok(normalize_float_zero(&key.evaluate(batch)?.into_array(batch.num_rows())?))).collect()
}
