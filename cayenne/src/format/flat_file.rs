//! A Vortex file of one uncompressed segment, for the rows of a small write.
//!
//! Vortex serializes the segment and the footer. Its streaming writer is left out: the task, the channel and the list of
//! all encodings that it makes for each file cost several times more than a few rows.

use std::sync::{Arc, LazyLock};

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use bytes::Bytes;
use vortex::array::arrays::StructArray;
use vortex::array::arrays::struct_::StructArrayExt;
use vortex::array::serde::SerializeOptions;
use vortex::array::stats::StatsSet;
use vortex::array::{ArrayContext, ArrayRef, VortexSessionExecute};
use vortex::arrow::ArrowSessionExt;
use vortex::buffer::Alignment;
use vortex::editions::{ComponentKind, EditionSessionExt};
use vortex::error::VortexResult;
use vortex::expr::stats::{Precision, Stat};
use vortex::file::{FileStatistics, Footer, MAGIC_BYTES, SegmentSpec};
use vortex::layout::layouts::flat::FlatLayout;
use vortex::layout::segments::SegmentId;
use vortex::scalar::ScalarValue;
use vortex::session::registry::{Id, ReadContext};

use super::session::read_session;

/// Those of the pinned edition, which earlier releases read.
static ALLOWED_ENCODINGS: LazyLock<Vec<Id>> =
    LazyLock::new(|| read_session().enabled_component_ids(ComponentKind::Array));

/// The file of these rows, whose schema has passed `check_schema`.
pub(crate) fn encode(rows: RecordBatch, schema: &Schema) -> VortexResult<Bytes> {
    let array = read_session().arrow().from_arrow_record_batch(rows, schema)?;
    let statistics = null_counts(&array)?;
    let used = ArrayContext::empty().with_allowed_ids(ALLOWED_ENCODINGS.iter().copied().collect());
    let buffers = array.serialize(&used, read_session(), &SerializeOptions { offset: 0, include_padding: true })?;

    // The first buffer carries the alignment of the whole segment.
    let alignment = buffers.first().map_or_else(Alignment::none, |buffer| buffer.alignment());
    let offset = MAGIC_BYTES.len().next_multiple_of(alignment.as_usize());
    let mut bytes = MAGIC_BYTES.to_vec();
    bytes.resize(offset, 0);
    for buffer in &buffers {
        bytes.extend_from_slice(buffer.as_slice());
    }
    let segment = SegmentSpec { offset: offset as u64, length: u32::try_from(bytes.len() - offset)?, alignment };

    let encodings = ReadContext::new(used.to_ids());
    let layout = FlatLayout::new(array.len() as u64, array.dtype().clone(), SegmentId::from(0_u32), encodings.clone());
    let footer = Footer::new(layout.into_layout(), Arc::new([segment]), Some(statistics), encodings);
    for buffer in footer.into_serializer().with_offset(bytes.len() as u64).serialize()? {
        bytes.extend_from_slice(buffer.as_slice());
    }
    Ok(bytes.into())
}

/// No bounds: the metastore has them, and a file of one segment has nothing else to skip.
fn null_counts(rows: &ArrayRef) -> VortexResult<FileStatistics> {
    let mut context = read_session().create_execution_ctx();
    let columns = rows.clone().execute::<StructArray>(&mut context)?;
    let mut counts = Vec::new();
    for column in columns.iter_unmasked_fields() {
        let nulls = ScalarValue::from(column.invalid_count(&mut context)? as u64);
        counts.push(StatsSet::of(Stat::NullCount, Precision::Exact(nulls)));
    }
    Ok(FileStatistics::new_with_dtype(counts.into(), rows.dtype()))
}
