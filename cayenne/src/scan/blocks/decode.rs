//! Decodes whole arrays with Vortex: nested columns, zone maps, and all columns of a plain scan.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Field};
use vortex::array::{ArrayRef as Encoded, VortexSessionExecute};
use vortex::arrow::ArrowSessionExt;
use vortex::dtype::DType;
use vortex::error::VortexResult;

use crate::format::intervals;
use crate::format::session::read_session;

/// Whether chunks of this type can stay encoded.
pub(super) fn is_flat(data_type: &DataType) -> bool {
    !data_type.is_nested()
        && !matches!(
            data_type,
            DataType::Dictionary(..) | DataType::RunEndEncoded(..) | DataType::Null | DataType::Interval(_)
        )
}

/// The values in the type that they were written with. Late timestamps and intervals stay integers until they are adapted.
pub(super) fn decode(array: Encoded, written: &Field) -> VortexResult<ArrayRef> {
    let (session, target) = (read_session(), as_stored(written, array.dtype()).with_nullable(true));
    session.arrow().execute_arrow(array, Some(&target), &mut session.create_execution_ctx())
}

fn as_stored(written: &Field, dtype: &DType) -> Field {
    let data_type = match (written.data_type(), dtype) {
        (DataType::Timestamp(..), DType::Primitive(..)) => DataType::Int64,
        (DataType::Interval(_), _) => DataType::Struct(intervals::fields()),
        (DataType::Struct(fields), DType::Struct(stored, _)) => DataType::Struct(
            fields.iter().zip(stored.fields()).map(|(field, dtype)| as_stored(field, &dtype)).collect(),
        ),
        (DataType::List(item), DType::List(stored, _)) => DataType::List(Arc::new(as_stored(item, stored))),
        (DataType::LargeList(item), DType::List(stored, _)) => DataType::LargeList(Arc::new(as_stored(item, stored))),
        (DataType::FixedSizeList(item, size), DType::FixedSizeList(stored, ..)) => {
            DataType::FixedSizeList(Arc::new(as_stored(item, stored)), *size)
        }
        (other, _) => other.clone(),
    };
    written.clone().with_data_type(data_type)
}
