//! Derives the partial states of grouping sets from those of the finest set, so that each input row is hashed once.
use std::{cmp::Reverse, collections::HashMap, sync::Arc};

use ancho_kernels::groups::WordTable;
use arrow::{
    array::{Array, ArrayRef, BooleanArray, RecordBatch, new_null_array},
    datatypes::{DataType, Schema},
};
use datafusion::{
    common::ScalarValue,
    error::Result,
    logical_expr::{EmitTo, GroupsAccumulator},
    physical_plan::aggregates::AggregateExec,
};

use super::{
    Spec,
    keys::{KeyList, Keys, copy_of},
    table::{Output, accumulator},
};

/// Up to this many sets are in memory at a time: the finest, the last one, and the one that is being merged.
pub(super) const SETS_IN_MEMORY: usize = 3;

/// With this many keys, a grouping ID has room for any number of repeated sets.
const MAX_KEYS: usize = 32;

/// Functions with small states. Merging reorders the rows, which `array_agg` or `first_value` would show.
const ORDER_INSENSITIVE: &[&str] = &[
    "sum",
    "count",
    "avg",
    "min",
    "max",
    "ancho_float_min",
    "ancho_float_max",
    "bool_and",
    "bool_or",
    "stddev",
    "stddev_pop",
    "var",
    "var_pop",
];

#[derive(Debug, Clone)]
pub(super) struct GroupingSet {
    /// The keys that it groups by, ascending.
    columns: Vec<usize>,
    id: ScalarValue,
}

/// The node's sets from fine to coarse, if they can be derived. One of them must have all keys: otherwise the finest
/// grouping could have far more groups than all sets together.
pub(super) fn of(node: &AggregateExec, id_type: &DataType) -> Option<Vec<GroupingSet>> {
    let width = node.group_expr().expr().len();
    let is_mergeable = node.aggr_expr().iter().all(|f| ORDER_INSENSITIVE.contains(&f.fun().name()) && !f.is_distinct());
    if !is_mergeable || width > MAX_KEYS {
        return None;
    }
    let mut repeats: HashMap<u64, u64> = HashMap::new();
    let mut sets = Vec::new();
    for nulled in node.group_expr().groups() {
        // As in DataFusion: a bit for each key that is left out, and above them the number of equal sets before it.
        let mask = nulled.iter().fold(0_u64, |mask, is_null| (mask << 1) | u64::from(*is_null));
        let earlier = repeats.entry(mask).or_insert(0);
        let id = ScalarValue::from(mask | (*earlier << width)).cast_to(id_type).ok()?;
        *earlier += 1;
        let columns = nulled.iter().enumerate().filter(|(_, is_null)| !**is_null).map(|(column, _)| column).collect();
        sets.push(GroupingSet { columns, id });
    }
    sets.sort_by_key(|set| Reverse(set.columns.len()));
    (sets.first()?.columns.len() == width).then_some(sets)
}

/// The groups of one set.
struct Level {
    columns: Vec<usize>,
    /// For each group, a group of the finest set that has its keys.
    members: Vec<u32>,
    states: Vec<ArrayRef>,
}

/// Emits one set after the other.
pub(super) struct Expansion {
    spec: Arc<Spec>,
    keys: KeyList,
    finest: Arc<Level>,
    last: Arc<Level>,
    merge: Option<Merge>,
    /// The current set, and how many of its groups have been emitted.
    set: usize,
    emitted: usize,
}

impl Expansion {
    pub(super) fn new(spec: &Arc<Spec>, finest: Output) -> Self {
        let (keys, states, len) = finest.into_parts();
        let level = Level { columns: (0..spec.keys.len()).collect(), members: (0..len as u32).collect(), states };
        Self::starting_at(spec, 0, keys, level)
    }

    /// For an input without rows, where each set without keys still has a group. `None` if there is no such set.
    pub(super) fn of_no_rows(spec: &Arc<Spec>, input: &Schema) -> Result<Option<Self>> {
        let Some(set) = spec.sets.iter().position(|set| set.columns.is_empty()) else { return Ok(None) };
        let mut states = Vec::new();
        for call in &spec.calls {
            let nulls = call.arguments.iter().map(|argument| Ok(new_null_array(&argument.data_type(input)?, 1)));
            let nulls = nulls.collect::<Result<Vec<_>>>()?;
            // Accumulators expect a row for each group, so they get one that the filter drops.
            let mut accumulator = accumulator(call)?;
            accumulator.update_batch(&nulls, &[0], Some(&BooleanArray::from(vec![false])), 1)?;
            states.extend(accumulator.state(EmitTo::All)?);
        }
        let level = Level { columns: Vec::new(), members: vec![0], states };
        Ok(Some(Self::starting_at(spec, set, KeyList::Arrays(Vec::new()), level)))
    }

    fn starting_at(spec: &Arc<Spec>, set: usize, keys: KeyList, level: Level) -> Self {
        let finest = Arc::new(level);
        Self { spec: Arc::clone(spec), keys, last: Arc::clone(&finest), finest, merge: None, set, emitted: 0 }
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.set == self.spec.sets.len()
    }

    /// Merges or returns at most `max_rows` groups.
    pub(super) fn step(&mut self, max_rows: usize) -> Result<Option<RecordBatch>> {
        let columns = &self.spec.sets[self.set].columns;
        if self.last.columns == *columns {
            return self.emit(max_rows).map(Some);
        }
        let mut merge = match self.merge.take() {
            Some(merge) => merge,
            None => {
                let is_subset = columns.iter().all(|column| self.last.columns.contains(column));
                Merge::new(&self.spec, if is_subset { &self.last } else { &self.finest }, columns)?
            }
        };
        merge.add(&self.spec, &self.keys, max_rows)?;
        if merge.done < merge.source.members.len() {
            self.merge = Some(merge);
        } else {
            self.last = Arc::new(merge.finish()?);
        }
        Ok(None)
    }

    fn emit(&mut self, max_rows: usize) -> Result<RecordBatch> {
        let (spec, level) = (&self.spec, &self.last);
        let groups = self.emitted..level.members.len().min(self.emitted.saturating_add(max_rows));
        let mut columns = Vec::new();
        for (column, field) in spec.key_schema.fields().iter().enumerate() {
            columns.push(if level.columns.contains(&column) {
                self.keys.values(column, &level.members[groups.clone()])?
            } else {
                new_null_array(field.data_type(), groups.len())
            });
        }
        columns.push(spec.sets[self.set].id.to_array_of_size(groups.len())?);
        for state in &level.states {
            columns.push(copy_of(state, groups.clone())?);
        }
        self.emitted = groups.end;
        if self.emitted == level.members.len() {
            self.set += 1;
            self.emitted = 0;
        }
        Ok(RecordBatch::try_new(Arc::clone(&spec.schema), columns)?)
    }
}

/// A set that is being computed from a finer one.
struct Merge {
    source: Arc<Level>,
    /// Groups of the source that have been added.
    done: usize,
    columns: Vec<usize>,
    /// Numbers the groups if the finest keys are encoded, without a look at their strings.
    words: Option<WordTable>,
    /// Numbers them otherwise.
    values: Option<Keys>,
    members: Vec<u32>,
    accumulators: Vec<Box<dyn GroupsAccumulator>>,
}

impl Merge {
    fn new(spec: &Spec, source: &Arc<Level>, columns: &[usize]) -> Result<Self> {
        Ok(Self {
            source: Arc::clone(source),
            done: 0,
            columns: columns.to_vec(),
            words: None,
            values: None,
            members: Vec::new(),
            accumulators: spec.calls.iter().map(accumulator).collect::<Result<_>>()?,
        })
    }

    /// Adds the next groups of the source.
    fn add(&mut self, spec: &Spec, keys: &KeyList, max_rows: usize) -> Result<()> {
        let source = Arc::clone(&self.source);
        let rows = max_rows.min(source.members.len() - self.done);
        let members = &source.members[self.done..][..rows];
        let mut groups = Vec::new();
        let group_count = self.intern(spec, keys, members, &mut groups)?;
        self.members.resize(group_count, 0);
        for (group, member) in groups.iter().zip(members) {
            self.members[*group] = *member;
        }
        let states: Vec<ArrayRef> = source.states.iter().map(|state| state.slice(self.done, rows)).collect();
        let width = spec.keys.len();
        for (call, accumulator) in spec.calls.iter().zip(&mut self.accumulators) {
            accumulator.merge_batch(&states[call.state.start - width..call.state.end - width], &groups, group_count)?;
        }
        self.done += rows;
        Ok(())
    }

    /// Replaces `groups` with the group of each member, and returns the number of groups.
    fn intern(&mut self, spec: &Spec, keys: &KeyList, members: &[u32], groups: &mut Vec<usize>) -> Result<usize> {
        if self.columns.is_empty() {
            *groups = vec![0; members.len()];
            return Ok(1);
        }
        if let KeyList::Encoded(keys) = keys {
            let words: Vec<Vec<i64>> = self.columns.iter().map(|column| keys.words_of(*column, members)).collect();
            let table = self.words.get_or_insert_with(|| WordTable::new(words.len()));
            table.intern(&words, groups);
            return Ok(table.groups());
        }
        let values = self.columns.iter().map(|column| keys.values(*column, members)).collect::<Result<Vec<_>>>()?;
        let table = match self.values.take() {
            Some(table) => table,
            None => Keys::new(&Arc::new(spec.key_schema.project(&self.columns)?))?,
        };
        let table = self.values.insert(table);
        table.intern(&values, groups)?;
        Ok(table.len())
    }

    fn finish(self) -> Result<Level> {
        let mut states = Vec::new();
        for mut accumulator in self.accumulators {
            states.extend(accumulator.state(EmitTo::All)?);
        }
        Ok(Level { columns: self.columns, members: self.members, states })
    }
}
