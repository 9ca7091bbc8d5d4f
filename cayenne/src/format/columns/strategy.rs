//! Writes one column: a zone map over a sequence of plain chunks and of dictionaries with their codes.

use std::mem::take;
use std::num::NonZeroUsize;
use std::sync::Arc;

use ancho_macros::async_trait;
use futures::future::{self, BoxFuture};
use futures::{FutureExt, TryStreamExt, stream};
use vortex::array::{ArrayRef, VortexSessionExecute};
use vortex::compressor::BtrBlocksCompressor;
use vortex::dtype::{DType, PType};
use vortex::error::VortexResult;
use vortex::io::runtime::Task;
use vortex::io::session::RuntimeSessionExt;
use vortex::layout::layouts::chunked::ChunkedLayout;
use vortex::layout::layouts::dict::DictLayoutEncoding;
use vortex::layout::layouts::flat::writer::FlatLayoutStrategy;
use vortex::layout::layouts::zoned::ZonedLayout;
use vortex::layout::segments::SegmentSinkRef;
use vortex::layout::sequence::{
    SendableSequentialStream, SequencePointer, SequentialStreamAdapter, SequentialStreamExt,
};
use vortex::layout::{
    LayoutBuildContext, LayoutRef, LayoutStrategy, LayoutVTablePlugin, LayoutWriterContext, layout_children,
};
use vortex::session::VortexSession;
use vortex::session::registry::ReadContext;

use super::documents::Documents;
use super::numbers::Numbers;
use super::strings::Strings;
use super::zones::ZoneMap;
use super::{BLOCK_ROWS, Encoder, Piece, Role, Work, ZONE_ROWS};
use crate::format::session::BeginColumn;

/// Rows go to an encoder thread when they fill a block, or take these bytes.
const JOB_BYTES: u64 = 1 << 20;
/// Encoded chunks are written together from this size on, so that a column is read in few ranges.
const ADJACENT_BYTES: u64 = 1 << 20;
/// A dictionary layout's Protobuf metadata: the codes have 16 bits, and are not nullable. Vortex offers no constructor.
const DICTIONARY_METADATA: [u8; 4] = [0x08, PType::U16 as u8, 0x10, 0];
const ZONE_LENGTH: NonZeroUsize = NonZeroUsize::new(ZONE_ROWS).unwrap();

pub(crate) struct ColumnStrategy {
    pub(crate) schemes: Arc<BtrBlocksCompressor>,
    pub(crate) begin: Option<BeginColumn>,
    /// The column is a string that [`Documents`] encodes.
    pub(crate) is_documents: bool,
}

impl ColumnStrategy {
    /// Whether it writes top-level columns of this type.
    pub(crate) fn takes(column: &DType) -> bool {
        match column {
            DType::Utf8(_) | DType::Decimal(..) => true,
            DType::Primitive(ptype, _) => *ptype != PType::F16,
            DType::Extension(extension) => extension.storage_dtype().is_int(),
            _ => false,
        }
    }
}

#[async_trait]
impl LayoutStrategy for ColumnStrategy {
    async fn write_stream(
        &self,
        context: LayoutWriterContext,
        sink: SegmentSinkRef,
        mut rows: SendableSequentialStream,
        mut end: SequencePointer,
        session: &VortexSession,
    ) -> VortexResult<LayoutRef> {
        if let Some(begin) = &self.begin {
            begin()?;
        }
        let dtype = rows.dtype().clone();
        let mut segments = Segments { context, sink, session: session.clone(), written: Vec::new() };
        // The next rows are collected while the last ones are encoded.
        let mut job: BoxFuture<'static, VortexResult<Column>> =
            future::ready(Ok(Column::new(&dtype, session, self))).boxed();
        let (mut waiting, mut bytes, mut position) = (Vec::new(), 0, 0);
        while let Some((id, array)) = rows.try_next().await? {
            let before = position;
            position += array.len();
            bytes += array.nbytes();
            waiting.push(array);
            let unit = if bytes < JOB_BYTES { BLOCK_ROWS } else { ZONE_ROWS };
            if position / unit == before / unit {
                continue;
            }
            let mut column = job.await?;
            if column.encoded_bytes() >= ADJACENT_BYTES {
                segments.write(take(&mut column.work.pieces), &mut id.descend());
            }
            let arrays = take(&mut waiting);
            bytes = 0;
            job = session.handle().spawn_cpu(move || column.push(arrays).map(|()| column)).boxed();
        }
        let mut column = job.await?;
        let last = session.handle().spawn_cpu(move || {
            column.push(waiting)?;
            column.end_zone()?;
            column.encoder.finish(&mut column.work)?;
            let zones = column.zones.finish(&mut column.work)?;
            VortexResult::Ok((column.work.pieces, zones))
        });
        let (pieces, (table, aggregates)) = last.await?;
        segments.write(pieces, &mut end);
        let table = (!aggregates.is_empty()).then(|| segments.flat(table, &mut end));
        drop(end);
        let data = segments.layout(&dtype).await?;
        match table {
            Some(table) => Ok(ZonedLayout::try_new(data, table.await?, ZONE_LENGTH, aggregates.into())?.into_layout()),
            None => Ok(data),
        }
    }
}

/// The state that goes from one job to the next.
struct Column {
    encoder: Box<dyn Encoder>,
    zones: ZoneMap,
    work: Work,
    /// The zone that is being filled, and its rows.
    zone: Vec<ArrayRef>,
    rows: usize,
}

impl Column {
    fn new(dtype: &DType, session: &VortexSession, strategy: &ColumnStrategy) -> Self {
        let encoder: Box<dyn Encoder> = match dtype {
            DType::Utf8(_) if strategy.is_documents => Box::new(Documents::default()),
            DType::Utf8(_) => Box::new(Strings::new(dtype)),
            _ => Box::new(Numbers::new(dtype)),
        };
        let work = Work {
            context: session.create_execution_ctx(),
            schemes: Arc::clone(&strategy.schemes),
            pieces: Vec::new(),
        };
        Self { encoder, zones: ZoneMap::new(dtype), work, zone: Vec::new(), rows: 0 }
    }

    fn push(&mut self, arrays: Vec<ArrayRef>) -> VortexResult<()> {
        for array in arrays {
            let mut start = 0;
            while start < array.len() {
                let rows = (ZONE_ROWS - self.rows).min(array.len() - start);
                self.zone.push(array.slice(start..start + rows)?);
                self.rows += rows;
                start += rows;
                if self.rows == ZONE_ROWS {
                    self.end_zone()?;
                }
            }
        }
        Ok(())
    }

    fn end_zone(&mut self) -> VortexResult<()> {
        if take(&mut self.rows) == 0 {
            return Ok(());
        }
        let zone = self.work.join(&take(&mut self.zone))?;
        self.zones.push(&zone, &mut self.work)?;
        self.encoder.push(zone, &mut self.work)
    }

    fn encoded_bytes(&self) -> u64 {
        self.work.pieces.iter().map(|piece| piece.array.nbytes()).sum()
    }
}

/// The segments of a column on their way to the file.
struct Segments {
    context: LayoutWriterContext,
    sink: SegmentSinkRef,
    session: VortexSession,
    written: Vec<(Role, Task<VortexResult<LayoutRef>>)>,
}

impl Segments {
    fn write(&mut self, pieces: Vec<Piece>, place: &mut SequencePointer) {
        for piece in pieces {
            let layout = self.flat(piece.array, place);
            self.written.push((piece.role, layout));
        }
    }

    /// In a task, since a segment waits for the earlier ones of other columns, and those may wait for more rows.
    fn flat(&self, array: ArrayRef, place: &mut SequencePointer) -> Task<VortexResult<LayoutRef>> {
        let (context, sink, session) = (self.context.clone(), Arc::clone(&self.sink), self.session.clone());
        let (dtype, chunk) = (array.dtype().clone(), VortexResult::Ok((place.advance(), array)));
        let (chunks, end) = (SequentialStreamAdapter::new(dtype, stream::iter([chunk])).sendable(), place.split_off());
        let write =
            async move { FlatLayoutStrategy::default().write_stream(context, sink, chunks, end, &session).await };
        self.session.handle().spawn(write)
    }

    async fn layout(mut self, dtype: &DType) -> VortexResult<LayoutRef> {
        let (mut chunks, mut codes) = (Vec::new(), Vec::new());
        for (role, layout) in take(&mut self.written) {
            let layout = layout.await?;
            match role {
                Role::Values => chunks.push(layout),
                Role::Codes => codes.push(layout),
                Role::Dictionary => {
                    chunks.push(self.dictionary(layout, chunked(take(&mut codes), &PType::U16.into()))?)
                }
            }
        }
        Ok(chunked(chunks, dtype))
    }

    fn dictionary(&self, values: LayoutRef, codes: LayoutRef) -> VortexResult<LayoutRef> {
        let encodings = ReadContext::new(self.context.array_ctx().to_ids());
        let context = LayoutBuildContext { session: &self.session, array_read_ctx: &encodings };
        let (dtype, rows) = (values.dtype().clone(), codes.row_count());
        let children = layout_children(vec![values, codes]);
        DictLayoutEncoding.build(&dtype, rows, &DICTIONARY_METADATA, Vec::new(), children.as_ref(), &context)
    }
}

fn chunked(mut chunks: Vec<LayoutRef>, dtype: &DType) -> LayoutRef {
    if chunks.len() == 1 {
        return chunks.remove(0);
    }
    let rows = chunks.iter().map(|chunk| chunk.row_count()).sum();
    ChunkedLayout::new(rows, dtype.clone(), layout_children(chunks)).into_layout()
}
