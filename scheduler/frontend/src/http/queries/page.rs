//! One page of a stored result: a whole document in its format.
use ancho_core::error::Result;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    http::{
        encoding::{Encoder, Encoding},
        typed::Position,
    },
    jobs::JobRows,
};

/// A page ends with the step that reaches this size.
const PAGE_BYTES: usize = 8 << 20;
/// Rows that are rendered in one step. Batches are small as Arrow, but their text may be a hundred times as long.
const STEP_ROWS: usize = 1024;

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Page {
    pub(super) offset: usize,
    pub(super) limit: usize,
    pub(super) encoding: Encoding,
}

impl Page {
    pub(super) fn render(self, rows: &JobRows) -> Result<(Bytes, Position)> {
        self.render_within(rows, PAGE_BYTES)
    }

    fn render_within(self, rows: &JobRows, bytes: usize) -> Result<(Bytes, Position)> {
        let mut encoder = Encoder::new(self.encoding, &rows.schema)?;
        let end = self.offset.saturating_add(self.limit);
        let (mut out, mut next, mut batch_start) = (Vec::new(), self.offset, 0);
        for batch in &rows.batches {
            let batch_end = batch_start + batch.num_rows();
            while next < batch_end.min(end) && out.len() < bytes {
                let length = (batch_end.min(end) - next).min(STEP_ROWS);
                out.extend_from_slice(&encoder.rows(&batch.slice(next - batch_start, length))?);
                next += length;
            }
            batch_start = batch_end;
        }
        let total_rows = rows.num_rows();
        let position = Position { total_rows, next_offset: (next < total_rows).then_some(next) };
        out.extend_from_slice(&encoder.end(Some(position))?);
        Ok((out.into(), position))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{Int32Array, RecordBatch};

    use super::*;

    #[test]
    fn pages_cross_batches_and_end_at_their_limits() {
        let batch = |range: std::ops::Range<i32>| {
            RecordBatch::try_from_iter([("n", Arc::new(Int32Array::from_iter_values(range)) as _)]).unwrap()
        };
        let rows = JobRows { schema: batch(0..0).schema(), batches: vec![batch(0..3), batch(3..3), batch(3..5)] };
        for (offset, limit, bytes, values, next_offset) in [
            (0, 2, PAGE_BYTES, "0 1", Some(2)),
            (2, 2, PAGE_BYTES, "2 3", Some(4)),
            (4, 1, PAGE_BYTES, "4", None),
            (1, usize::MAX, PAGE_BYTES, "1 2 3 4", None),
            (1, 10, 1, "1 2", Some(3)),
            (usize::MAX, 10, PAGE_BYTES, "", None),
        ] {
            let (body, position) = Page { offset, limit, encoding: Encoding::Csv }.render_within(&rows, bytes).unwrap();
            let lines: Vec<&str> = std::str::from_utf8(&body).unwrap().lines().collect();
            assert_eq!((lines[0], lines[1..].join(" ").as_str()), ("n", values));
            assert_eq!(position, Position { total_rows: 5, next_offset });
        }
    }
}
