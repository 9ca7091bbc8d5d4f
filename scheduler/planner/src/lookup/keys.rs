//! The keys that a filter fixes, and the partitions that may hold them.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{Partition, Table};
use ancho_core::{
    error::{Error, Result},
    ids::TableId,
    lookup::{MAX_KEYS, Shape},
    partition::{PartitionKey, Partitioner},
    spec::settings::{indexes, keeps_repeats},
};
use arrow::{
    array::{ArrayRef, NullArray, RecordBatch},
    datatypes::{DataType, Field, Schema, SchemaRef},
    error::ArrowError,
};
use datafusion::{
    common::ScalarValue,
    logical_expr::{
        Expr, Operator, TableScan, lit,
        utils::{split_binary, split_conjunction},
    },
};

use super::parameters::position;
use crate::uuid_values::{as_uuid, operand};

/// Most partitions that are all asked, for an index that lacks the partition columns.
const MAX_PARTITIONS: usize = 256;
const PRIMARY_KEY: &str = "primary key";

#[derive(Debug, Clone)]
pub(super) enum Value {
    Parameter(usize),
    /// A parameter that is cast to `UUID`.
    Uuid(usize),
    Constant(ScalarValue),
}

/// Values by the position of their column in the table.
type Key = BTreeMap<usize, Value>;

/// A scan of the rows with certain keys.
#[derive(Debug)]
pub struct KeyedScan {
    /// What it reads.
    pub table: TableId,
    /// How owners are asked.
    pub shape: Shape,
    /// The primary key or the index, for people.
    pub description: String,
    is_by_primary_key: bool,
    /// The positions of the key's columns in the table.
    pub(super) key_columns: Vec<usize>,
    /// For each of them, its value in each key.
    pub(super) keys: Vec<Vec<Value>>,
    /// The positions of the columns that it returns.
    pub(super) returned: Vec<usize>,
    /// `None` if any partition may hold a key.
    routing: Option<Routing>,
}

#[derive(Debug)]
struct Routing {
    partitioner: Arc<Partitioner>,
    /// The table's columns up to the last of the key; the others have no type.
    schema: SchemaRef,
    /// For each of those, its position in the key.
    sources: Vec<Option<usize>>,
}

/// Whether rows of the table can be found by key at all.
#[must_use]
pub fn has_keys(table: &Table) -> bool {
    !keys_of(table).is_empty()
}

/// The columns of each key with what it is called, the most selective first.
fn keys_of(table: &Table) -> Vec<(&'static str, Vec<String>)> {
    let is_enforced = !table.primary_key.is_empty() && !keeps_repeats(&table.params);
    let primary = is_enforced.then(|| (PRIMARY_KEY, table.primary_key.clone()));
    let mut secondary = indexes(&table.params);
    secondary.sort_by_key(|columns| std::cmp::Reverse(columns.len()));
    primary.into_iter().chain(secondary.into_iter().map(|columns| ("index", columns))).collect()
}

impl KeyedScan {
    /// The scan, and the conjuncts of `predicate` that its rows must still pass.
    pub(super) fn of(
        table: &Table,
        partitioner: Arc<Partitioner>,
        scan: &TableScan,
        predicate: &Expr,
        parameters: &Schema,
    ) -> Option<(Self, Vec<Expr>)> {
        let schema = table.schema.0.as_ref();
        let conjuncts = split_conjunction(predicate);
        let fixed: Vec<_> = conjuncts.iter().map(|conjunct| alternatives(conjunct, schema, parameters)).collect();
        let (kind, names, columns, (keys, used)) = keys_of(table).into_iter().find_map(|(kind, names)| {
            let columns = names.iter().map(|name| schema.index_of(name).ok()).collect::<Option<Vec<_>>>()?;
            let covered = cover(&columns, &fixed)?;
            Some((kind, names, columns, covered))
        })?;
        // The scan of a change also has the columns of the row ID.
        let scanned = scan.source.schema();
        let scanned = if scanned.fields().len() > schema.fields().len() { scanned.as_ref() } else { schema };
        let returned = scan.projection.clone().unwrap_or_else(|| (0..scanned.fields().len()).collect());
        let is_routed = !partitioner.spec().is_numbered()
            && partitioner.source_columns().iter().all(|column| names.contains(column));
        let keyed = Self {
            table: table.id,
            shape: Shape::new(scanned, &columns, &returned)?,
            description: format!("{} by {kind} ({})", table.name, names.join(", ")),
            keys: columns.iter().map(|column| keys.iter().map(|key| key[column].clone()).collect()).collect(),
            routing: is_routed.then(|| Routing::new(partitioner, schema, &columns)),
            is_by_primary_key: kind == PRIMARY_KEY,
            key_columns: columns,
            returned,
        };
        let residual = conjuncts.into_iter().enumerate().filter(|(at, _)| !used.contains(at));
        Some((keyed, residual.map(|(_, conjunct)| conjunct.clone()).collect()))
    }

    /// Whether the table has few enough partitions for this scan.
    #[must_use]
    pub fn suits(&self, table: &Table) -> bool {
        self.routing.is_some() || table.partitions.len() <= MAX_PARTITIONS
    }

    /// The partitions with rows that may hold a key, each with its keys as one array per column. The plan
    /// [accepts](super::LookupPlan::accepts) the values.
    ///
    /// # Errors
    /// A partition expression fails for a key.
    pub fn split<'a>(&self, table: &'a Table, values: &[ScalarValue]) -> Result<Vec<(&'a Partition, Vec<ArrayRef>)>> {
        let keys = self.keys.iter().map(|column| match column.as_slice() {
            [only] => only.of(values).to_array(),
            several => ScalarValue::iter_to_array(several.iter().map(|value| value.of(values))),
        });
        self.route_to_written(table, &keys.collect::<datafusion::error::Result<Vec<ArrayRef>>>()?)
    }

    /// As [`route`](Self::route), without the partitions that never held rows.
    pub(super) fn route_to_written<'a>(
        &self,
        table: &'a Table,
        keys: &[ArrayRef],
    ) -> Result<Vec<(&'a Partition, Vec<ArrayRef>)>> {
        let mut parts = self.route(table, keys)?;
        parts.retain(|(partition, _)| partition.version > 0);
        Ok(parts)
    }

    /// The partitions that may hold one of the keys or get it, by ID, each with its keys.
    pub(super) fn route<'a>(&self, table: &'a Table, keys: &[ArrayRef]) -> Result<Vec<(&'a Partition, Vec<ArrayRef>)>> {
        let Some(routing) = &self.routing else {
            return Ok(table.partitions.values().map(|partition| (partition, keys.to_vec())).collect());
        };
        let mut parts = Vec::new();
        for (key, rows) in routing.split(keys)? {
            if let Some(partition) = table.partition(&key) {
                parts.push((partition, self.key_columns.iter().map(|at| Arc::clone(rows.column(*at))).collect()));
            }
        }
        parts.sort_unstable_by_key(|(partition, _)| partition.id);
        Ok(parts)
    }

    /// Whether each key has at most one row, in a partition that follows from the key.
    pub(super) fn is_unique(&self) -> bool {
        self.is_by_primary_key && self.routing.is_some()
    }
}

impl Value {
    pub(super) fn of(&self, values: &[ScalarValue]) -> ScalarValue {
        match self {
            Self::Parameter(position) => values[*position].clone(),
            Self::Uuid(position) => as_uuid(&values[*position]).unwrap_or(ScalarValue::Utf8View(None)),
            Self::Constant(constant) => constant.clone(),
        }
    }

    pub(super) fn parameter(&self) -> Option<usize> {
        match self {
            Self::Parameter(position) | Self::Uuid(position) => Some(*position),
            Self::Constant(_) => None,
        }
    }
}

impl Routing {
    fn new(partitioner: Arc<Partitioner>, table: &Schema, key: &[usize]) -> Self {
        let width = key.iter().max().map_or(0, |last| last + 1);
        let sources: Vec<_> = (0..width).map(|column| key.iter().position(|of_key| *of_key == column)).collect();
        let fields = table.fields().iter().zip(&sources).map(|(field, source)| {
            Field::new(field.name(), if source.is_some() { field.data_type().clone() } else { DataType::Null }, true)
        });
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        Self { partitioner, schema, sources }
    }

    /// The keys of each partition, in the columns of `schema`.
    fn split(&self, keys: &[ArrayRef]) -> Result<Vec<(PartitionKey, RecordBatch)>> {
        let unread: ArrayRef = Arc::new(NullArray::new(keys.first().map_or(0, |values| values.len())));
        let columns = self.sources.iter().map(|source| Arc::clone(source.map_or(&unread, |at| &keys[at]))).collect();
        self.partitioner.split(&RecordBatch::try_new(Arc::clone(&self.schema), columns).map_err(failed)?)
    }
}

fn failed(error: ArrowError) -> Error {
    Error::internal(format!("the keys of a look-up: {error}"))
}

/// All keys over `columns` that some conjuncts allow together, and the positions of those conjuncts.
fn cover(columns: &[usize], conjuncts: &[Option<Vec<Key>>]) -> Option<(Vec<Key>, Vec<usize>)> {
    let (mut keys, mut used) = (vec![Key::new()], Vec::new());
    for (at, alternatives) in conjuncts.iter().enumerate() {
        let Some(alternatives) = alternatives else { continue };
        let is_open = |column: &usize| columns.contains(column) && !keys[0].contains_key(column);
        if alternatives[0].keys().all(is_open) && keys.len() * alternatives.len() <= MAX_KEYS {
            let mut longer = Vec::new();
            for key in &keys {
                longer.extend(
                    alternatives.iter().map(|more| key.clone().into_iter().chain(more.clone()).collect::<Key>()),
                );
            }
            keys = longer;
            used.push(at);
        }
    }
    (keys[0].len() == columns.len()).then_some((keys, used))
}

/// The values that a conjunct allows, if it says nothing else and each of its alternatives fixes the same columns.
/// There is at least one.
fn alternatives(conjunct: &Expr, table: &Schema, parameters: &Schema) -> Option<Vec<Key>> {
    let mut keys = Vec::new();
    for alternative in split_binary(conjunct, Operator::Or) {
        match alternative {
            Expr::Literal(value, _) if value.is_null() => {}
            Expr::InList(list) if !list.negated => {
                for item in &list.list {
                    keys.push(Key::from([equality(&list.expr, item, table, parameters)?]));
                }
            }
            _ => {
                let mut key = Key::new();
                for part in split_conjunction(alternative) {
                    let equal = |column: &Expr, value: &Expr| equality(column, value, table, parameters);
                    let (column, value) = match part {
                        Expr::BinaryExpr(binary) if binary.op == Operator::Eq => {
                            equal(&binary.left, &binary.right).or_else(|| equal(&binary.right, &binary.left))
                        }
                        // What the optimizer makes of `= FALSE` and `= TRUE`.
                        Expr::Not(column) => equal(column, &lit(false)),
                        column => equal(column, &lit(true)),
                    }?;
                    if key.insert(column, value).is_some() {
                        return None;
                    }
                }
                keys.push(key);
            }
        }
    }
    let first = keys.first()?;
    let are_alike = keys.iter().all(|key| key.keys().eq(first.keys()));
    are_alike.then_some(keys)
}

/// A column of the table with a value of exactly its type.
fn equality(column: &Expr, value: &Expr, table: &Schema, parameters: &Schema) -> Option<(usize, Value)> {
    let (at, field) = table.column_with_name(column.try_as_col()?.name())?;
    let (data_type, value) = match value {
        Expr::Literal(constant, _) => (constant.data_type(), Value::Constant(constant.clone())),
        other => {
            let (placeholder, is_uuid) = operand(other)?;
            let position = position(placeholder, parameters)?;
            match is_uuid {
                true => (DataType::Utf8View, Value::Uuid(position)),
                false => (parameters.field(position).data_type().clone(), Value::Parameter(position)),
            }
        }
    };
    (data_type == *field.data_type()).then_some((at, value))
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::col;

    use super::*;

    /// How many keys over `a` and `b` the predicate fixes, and by which of its conjuncts.
    fn covered(predicate: &Expr) -> Option<(usize, Vec<usize>)> {
        let table = Schema::new(["a", "b", "c"].map(|name| Field::new(name, DataType::Int32, true)).to_vec());
        let conjuncts = split_conjunction(predicate);
        let fixed: Vec<_> = conjuncts.iter().map(|part| alternatives(part, &table, &Schema::empty())).collect();
        cover(&[0, 1], &fixed).map(|(keys, used)| (keys.len(), used))
    }

    #[test]
    fn a_key_is_fixed_by_equalities_lists_and_rows() {
        let is = |name: &str, value: i32| col(name).eq(lit(value));
        let list = |name: &str, negated| col(name).in_list(vec![lit(1), lit(2), lit(3)], negated);
        let row = |value: i32| is("a", value).and(is("b", value));
        assert_eq!(covered(&is("c", 1).and(is("b", 1)).and(is("b", 2)).and(is("a", 1))), Some((1, vec![1, 3])));
        assert_eq!(covered(&list("a", false).and(list("b", false))), Some((9, vec![0, 1])));
        assert_eq!(covered(&row(1).or(row(2))), Some((2, vec![0])));
        for open in [
            is("a", 1),
            is("a", 1).or(is("b", 1)),
            row(1).or(is("a", 2)),
            is("a", 1).and(list("b", true)),
            is("a", 1).and(col("b").gt(lit(1))),
            is("a", 1).and(col("b").eq(lit(1_i64))),
        ] {
            assert_eq!(covered(&open), None, "{open}");
        }
    }
}
