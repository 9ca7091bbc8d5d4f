//! The keys of a join as a hint to a scan, tested inside Vortex so that other columns are decoded only for rows that pass.

use std::fmt::{self, Display, Formatter};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use ancho_types::key_filter::{KeyFilter, is_filter_type, keeps_keys};
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result as DFResult;
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, lit};
use vortex::array::arrays::extension::ExtensionArrayExt;
use vortex::array::arrays::{BoolArray, ConstantArray, ExtensionArray, PrimitiveArray};
use vortex::array::validity::Validity;
use vortex::array::{ArrayRef, ExecutionCtx, IntoArray};
use vortex::buffer::BitBuffer;
use vortex::dtype::{DType, Nullability, PType};
use vortex::error::VortexResult;
use vortex::expr::{Expression, get_item, root};
use vortex::mask::AllOr;
use vortex::scalar_fn::{Arity, ChildName, ExecutionArgs, ScalarFnId, ScalarFnVTable, ScalarFnVTableExt};
use vortex::session::registry::CachedId;

/// Bounds on dates stay within this many days of 1970, well inside the calendar of Vortex's scalars.
const MAX_DAYS: u64 = 2_000_000;

/// A hint for [`ScanRequest::predicates`](super::ScanRequest::predicates): rows whose `column` is NULL or not among the
/// keys may be left out. It applies to the files that are opened after the keys are published. With `bounds`, the
/// smallest and largest key also skip zones.
#[must_use]
pub fn join_key_hint(column: Column, filter: Arc<KeyFilter>, bounds: bool) -> Arc<dyn PhysicalExpr> {
    Arc::new(JoinKeyHint { key: Arc::new(column), filter: SharedFilter(filter), bounds })
}

/// A filter that is compared by identity.
#[derive(Debug, Clone)]
struct SharedFilter(Arc<KeyFilter>);

impl PartialEq for SharedFilter {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for SharedFilter {}

impl Hash for SharedFilter {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}

impl Display for SharedFilter {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("join keys")
    }
}

/// See [`join_key_hint`].
#[derive(Debug, Clone, Eq)]
pub(super) struct JoinKeyHint {
    /// In a file of an older schema this is a cast of the column, or its default.
    key: Arc<dyn PhysicalExpr>,
    filter: SharedFilter,
    bounds: bool,
}

// Derived, this would move the key out of its reference (rust-lang/rust#78808).
impl PartialEq for JoinKeyHint {
    fn eq(&self, other: &Self) -> bool {
        self.key.eq(&other.key) && self.filter == other.filter && self.bounds == other.bounds
    }
}

impl Hash for JoinKeyHint {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key.hash(state);
        self.filter.hash(state);
        self.bounds.hash(state);
    }
}

impl JoinKeyHint {
    /// The table's column, by index, and the keys that it is tested against.
    pub(super) fn column_and_keys(&self) -> Option<(usize, Arc<KeyFilter>)> {
        Some((self.key.downcast_ref::<Column>()?.index(), Arc::clone(&self.filter.0)))
    }

    /// The test of membership for a file of `schema`, if there are keys and they are worth testing.
    pub(super) fn membership(&self, schema: &Schema) -> Option<Expression> {
        self.filter.0.selective_keys()?;
        let (column, _) = self.stored(schema)?;
        InJoinKeys.try_new_expr(self.filter.clone(), [get_item(column.name(), root())]).ok()
    }

    /// Comparisons with the smallest and largest key, as far as the file's type has these values.
    pub(super) fn comparisons(&self, schema: &Schema) -> Vec<Arc<dyn PhysicalExpr>> {
        let (true, Some(keys), Some((column, data_type))) = (self.bounds, self.filter.0.keys(), self.stored(schema))
        else {
            return Vec::new();
        };
        let compare = |(op, bound): (Operator, i64)| {
            if data_type == DataType::Date32 && bound.unsigned_abs() > MAX_DAYS {
                return None;
            }
            let bound = ScalarValue::Int64(Some(bound)).cast_to(&data_type).ok().filter(|bound| !bound.is_null())?;
            Some(Arc::new(BinaryExpr::new(Arc::new(column.clone()), op, lit(bound))) as Arc<dyn PhysicalExpr>)
        };
        let (min, max) = keys.bounds();
        [(Operator::GtEq, min), (Operator::LtEq, max)].into_iter().filter_map(compare).collect()
    }

    /// The file's column that holds the key's values, and its type.
    fn stored(&self, schema: &Schema) -> Option<(&Column, DataType)> {
        let cast = self.key.downcast_ref::<CastExpr>();
        let column = cast.map_or(&self.key, CastExpr::expr).downcast_ref::<Column>()?;
        let data_type = schema.field_with_name(column.name()).ok()?.data_type();
        let same_values = cast.is_none_or(|cast| keeps_keys(data_type, cast.cast_type()));
        // Bounds are made by a cast from an integer, which would scale a decimal.
        let is_plain = data_type.is_integer() || *data_type == DataType::Date32;
        (same_values && is_plain && is_filter_type(data_type)).then(|| (column, data_type.clone()))
    }
}

impl Display for JoinKeyHint {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} IN {}", self.key, self.filter)
    }
}

impl PhysicalExpr for JoinKeyHint {
    fn return_field(&self, _: &Schema) -> DFResult<FieldRef> {
        Ok(Arc::new(Field::new("in_join_keys", DataType::Boolean, false)))
    }

    /// Outside the file scan the join itself is the cheaper test.
    fn evaluate(&self, _: &RecordBatch) -> DFResult<ColumnarValue> {
        Ok(ColumnarValue::Scalar(ScalarValue::Boolean(Some(true))))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.key]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn PhysicalExpr>>) -> DFResult<Arc<dyn PhysicalExpr>> {
        match (children.pop(), children.is_empty()) {
            (Some(key), true) => Ok(Arc::new(Self { key, ..self.as_ref().clone() })),
            _ => internal_err!("{self} has one input"),
        }
    }

    fn fmt_sql(&self, f: &mut Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
}

/// The Vortex function: true for every key, never NULL, and true for all rows once the filter has proved unselective.
#[derive(Clone)]
struct InJoinKeys;

impl ScalarFnVTable for InJoinKeys {
    type Options = SharedFilter;

    fn id(&self) -> ScalarFnId {
        static ID: CachedId = CachedId::new("cayenne.in_join_keys");
        *ID
    }

    fn arity(&self, _: &SharedFilter) -> Arity {
        Arity::Exact(1)
    }

    fn child_name(&self, _: &SharedFilter, _: usize) -> ChildName {
        ChildName::from("key")
    }

    fn return_dtype(&self, _: &SharedFilter, _: &[DType]) -> VortexResult<DType> {
        Ok(DType::Bool(Nullability::NonNullable))
    }

    fn execute(
        &self,
        filter: &SharedFilter,
        args: &dyn ExecutionArgs,
        ctx: &mut ExecutionCtx,
    ) -> VortexResult<ArrayRef> {
        let rows = args.row_count();
        let all = || Ok(ConstantArray::new(true, rows).into_array());
        let Some(keys) = filter.0.selective_keys() else { return all() };
        let mut input = args.get(0)?;
        if matches!(input.dtype(), DType::Extension(_)) {
            let dates = input.execute::<ExtensionArray>(ctx)?;
            input = dates.storage_array().clone();
        }
        let DType::Primitive(ptype, _) = *input.dtype() else { return all() };
        let values = input.execute::<PrimitiveArray>(ctx)?;
        macro_rules! members {
            ($native:ty) => {{
                let values = values.as_slice::<$native>();
                BitBuffer::collect_bool(values.len(), |row| keys.may_contain(i64::from(values[row])))
            }};
        }
        let members = match ptype {
            PType::I8 => members!(i8),
            PType::I16 => members!(i16),
            PType::I32 => members!(i32),
            PType::I64 => {
                let values = values.as_slice::<i64>();
                BitBuffer::collect_bool(values.len(), |row| keys.may_contain(values[row]))
            }
            PType::U8 => members!(u8),
            PType::U16 => members!(u16),
            PType::U32 => members!(u32),
            _ => return all(),
        };
        let valid = values.validity()?.execute_mask(rows, ctx)?;
        let members = match valid.bit_buffer() {
            AllOr::All => members,
            AllOr::None => BitBuffer::new_unset(rows),
            AllOr::Some(valid) => members & valid,
        };
        filter.0.record(rows, members.true_count());
        Ok(BoolArray::new(members, Validity::NonNullable).into_array())
    }

    fn is_infallible(&self, _: &SharedFilter) -> bool {
        true
    }
}
