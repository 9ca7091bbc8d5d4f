//! Ranges of a topic's offsets as a table with the columns of a dataset, and the splits that read them.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::kafka::position::Range,
};
use ancho_macros::async_trait;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use bytes::Bytes;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};

use super::columns::{DELETED, SENT};
use crate::{
    declared,
    table::{ScanRequest, SourceTable},
};

/// The offsets of a split. The last fetch of each reads past its end, so small ones waste more.
const MIN_SPLIT: u64 = 32 << 10;
const MAX_SPLIT: u64 = 256 << 10;
/// Keeps a split apart from one that [`declared::parts`] takes for its own.
const MARK: &[u8] = b"topic";

/// See the module.
#[derive(Debug, Clone)]
pub struct Scan {
    pub(super) schema: SchemaRef,
    pub(super) primary_key: Vec<String>,
    pub(super) topic_id: Option<String>,
    pub ranges: Vec<Range>,
}

impl Scan {
    /// With a primary key it also has tombstones, and the columns [`DELETED`] and [`SENT`].
    #[must_use]
    pub fn new(stored: &Schema, primary_key: &[String], topic_id: Option<String>, ranges: Vec<Range>) -> Self {
        let mut fields: Vec<Field> =
            stored.fields().iter().map(|field| field.as_ref().clone().with_nullable(true)).collect();
        if !primary_key.is_empty() {
            fields.extend([Field::new(DELETED, DataType::Boolean, true), Field::new(SENT, DataType::Int64, true)]);
        }
        Self { schema: Arc::new(Schema::new(fields)), primary_key: primary_key.to_vec(), topic_id, ranges }
    }

    /// The scan of one split. It has all columns, since the decoder must know which fields have one.
    pub(super) fn of_split(split: &Bytes) -> Result<Self> {
        let read = || {
            let (schema, rest) = declared::parts(&split.slice_ref(split.strip_prefix(MARK)?))?;
            let (primary_key, topic_id, range): (Vec<String>, Option<String>, Range) =
                serde_json::from_slice(&rest).ok()?;
            Some(Self { schema, primary_key, topic_id, ranges: vec![range] })
        };
        read().ok_or_else(|| Error::internal("a split of a topic cannot be read"))
    }

    fn split(&self, range: Range) -> Result<Bytes> {
        let own = serde_json::to_vec(&(&self.primary_key, &self.topic_id, range))
            .map_err(|error| Error::internal(error.to_string()))?;
        Ok([MARK, &declared::split(&self.schema, &own)?[..]].concat().into())
    }

    fn offsets(&self) -> u64 {
        self.ranges.iter().map(|range| range.offsets()).sum()
    }
}

#[async_trait]
impl SourceTable for Scan {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn estimated_rows(&self) -> Option<u64> {
        Some(self.offsets())
    }

    fn pushdown(&self, _: &Expr) -> TableProviderFilterPushDown {
        TableProviderFilterPushDown::Unsupported
    }

    async fn splits(&self, request: ScanRequest<'_>) -> Result<Vec<Bytes>> {
        let size = self.offsets().div_ceil(request.parallelism.max(1) as u64).clamp(MIN_SPLIT, MAX_SPLIT);
        cut(&self.ranges, size).into_iter().map(|range| self.split(range)).collect()
    }
}

/// Pieces of at most `size` offsets. The oldest of each partition come first, since retention removes those first.
fn cut(ranges: &[Range], size: u64) -> Vec<Range> {
    let mut pieces = Vec::new();
    for range in ranges.iter().filter(|range| range.offsets() > 0) {
        let count = range.offsets().div_ceil(size);
        let step = range.offsets().div_ceil(count);
        let at = |index: u64| range.from.saturating_add_unsigned(index * step).min(range.to);
        pieces.extend((0..count).map(|index| (index, Range { from: at(index), to: at(index + 1), ..*range })));
    }
    pieces.sort_by_key(|(index, _)| *index);
    pieces.into_iter().map(|(_, piece)| piece).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_cover_their_ranges_once() {
        let range = |partition, from, to| Range { partition, from, to };
        let pieces = cut(&[range(0, 3, 13), range(1, 0, 1), range(2, 7, 7)], 4);
        assert_eq!(pieces, [range(0, 3, 7), range(1, 0, 1), range(0, 7, 11), range(0, 11, 13)]);
        let stored = Schema::new(vec![Field::new("id", DataType::Int64, false)]);
        let scan = Scan::new(&stored, &["id".to_owned()], None, pieces);
        let split = scan.split(range(1, 0, 1)).unwrap();
        assert!(declared::parts(&split).is_none());
        let read = Scan::of_split(&split).unwrap();
        assert_eq!((read.schema, read.primary_key, read.ranges), (scan.schema, scan.primary_key, vec![range(1, 0, 1)]));
    }
}
