//! Writes a Vortex file of which some columns are encoded, and the others are taken from another file as they are stored.
//!
//! ```text
//! magic, or a base │ segments of the encoded columns │ copied segments, in their former order │ footer
//! ```
//!
//! A base is the beginning of the other file. Its segments are not copied, and keep their numbers, also the unused ones.
//! A stored array names its encoding by a position in its file's list. So the new file's list begins with the old one.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

use ancho_macros::async_trait;
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::sync::Mutex;
use vortex::array::stats::StatsSet;
use vortex::array::{ArrayContext, ArrayRef};
use vortex::buffer::{Alignment, ByteBuffer};
use vortex::dtype::{DType, FieldNames, Nullability, StructFields};
use vortex::editions::{ComponentKind, EditionSessionExt};
use vortex::error::{VortexResult, vortex_err};
use vortex::expr::stats::{Precision, Stat};
use vortex::file::{FileStatistics, Footer, MAGIC_BYTES, SegmentSpec};
use vortex::io::{IoBuf, VortexWrite};
use vortex::layout::layouts::flat::Flat;
use vortex::layout::layouts::struct_::{Struct, StructLayout};
use vortex::layout::segments::{SegmentId, SegmentSink, SegmentSinkRef};
use vortex::layout::sequence::{SequenceId, SequentialStreamAdapter, SequentialStreamExt};
use vortex::layout::session::LayoutSessionExt;
use vortex::layout::{LayoutBuildContext, LayoutRef, LayoutStrategy, LayoutWriterContext, layout_children};
use vortex::scalar::ScalarValue;
use vortex::session::VortexSession;
use vortex::session::registry::{Id, ReadContext};

use super::json_index;
use super::session::read_session;
use super::sink::HashingSink;

/// About what the parsed layouts take for each segment.
const LAYOUT_BYTES: usize = 1536;

/// Columns of a stored file, and where their segments are.
pub(crate) struct StoredColumns {
    /// Each with the highest number of its segments.
    layouts: HashMap<String, (LayoutRef, u32)>,
    /// Those of them that [index](json_index) the others.
    hidden: Vec<String>,
    encodings: Vec<Id>,
    /// All of the file.
    segments: Arc<[SegmentSpec]>,
    /// Those of the columns, in the order of their numbers.
    used: Vec<(u32, SegmentSpec)>,
}

/// The footer that a splice has written. Its layouts need no parsing.
pub(crate) struct WrittenFooter {
    footer: Footer,
    /// Of the file. A layout knows only those that there were when it was made.
    encodings: ReadContext,
}

impl WrittenFooter {
    /// As [`StoredColumns::of`].
    pub(crate) fn columns(&self, names: &[&str]) -> VortexResult<Option<StoredColumns>> {
        let stored = StoredColumns::of(&self.footer, names)?;
        Ok(stored.map(|stored| StoredColumns { encodings: self.encodings.ids().to_vec(), ..stored }))
    }

    /// About its memory.
    pub(crate) fn bytes(&self) -> usize {
        self.footer.segment_map().len() * LAYOUT_BYTES
    }
}

/// Segments that follow each other in their file, with their numbers.
pub(crate) struct Run {
    bytes: Range<u64>,
    segments: Vec<(u32, SegmentSpec)>,
}

impl StoredColumns {
    /// The columns with these stored names, and their hidden ones. `None` if the file has all columns in one segment.
    pub(crate) fn of(footer: &Footer, names: &[&str]) -> VortexResult<Option<Self>> {
        let Some(root) = footer.layout().as_opt::<Struct>() else { return Ok(None) };
        let (mut layouts, mut numbers, mut encodings) = (HashMap::new(), BTreeSet::<u32>::new(), Vec::<Id>::new());
        let all = root.struct_fields().names().iter().map(AsRef::<str>::as_ref);
        let hidden = all.filter(|name| json_index::document_of(name).is_some_and(|document| names.contains(&document)));
        let hidden: Vec<String> = hidden.map(str::to_owned).collect();
        for name in names.iter().copied().chain(hidden.iter().map(String::as_str)) {
            let missing = || vortex_err!("it has no column '{}'", name);
            // The first slot is that of the validity.
            let column = root.slot(root.struct_fields().find(name).ok_or_else(missing)? + 1)?.ok_or_else(missing)?;
            let mut last = 0_u32;
            for part in column.depth_first_traversal() {
                let part = part?;
                for id in part.segment_ids() {
                    last = last.max(*id);
                    numbers.insert(*id);
                }
                if let Some(flat) = part.as_opt::<Flat>().filter(|_| encodings.is_empty()) {
                    encodings = flat.array_ctx().ids().to_vec();
                }
            }
            layouts.insert(name.to_owned(), (column, last));
        }
        let segments = Arc::clone(footer.segment_map());
        let find = |number: u32| segments.get(number as usize).map(|segment| (number, *segment));
        let used: Option<Vec<_>> = numbers.into_iter().map(find).collect();
        let used = used.ok_or_else(|| vortex_err!("a layout names a missing segment"))?;
        Ok(Some(Self { layouts, hidden, encodings, segments, used }))
    }

    /// How many of the file's first `bytes` belong to these columns.
    pub(crate) fn bytes_before(&self, bytes: u64) -> u64 {
        let within = self.used.iter().filter(|(_, segment)| segment.byte_range().end <= bytes);
        within.map(|(_, segment)| u64::from(segment.length)).sum()
    }
}

impl Run {
    /// Whether only padding lies between its end and this segment.
    fn leads_to(&self, number: u32, segment: &SegmentSpec) -> bool {
        self.segments.last().is_some_and(|(last, _)| last + 1 == number)
            && segment.offset <= self.bytes.end.next_multiple_of(segment.alignment.as_usize() as u64)
    }
}

/// The file so far.
struct Output {
    sink: HashingSink,
    segments: Vec<SegmentSpec>,
}

impl Output {
    async fn append<B: IoBuf>(&mut self, bytes: B) -> VortexResult<()> {
        self.sink.write_all(bytes).await?;
        Ok(())
    }

    /// Pads the file until its length has the same remainder as `offset`.
    async fn align(&mut self, alignment: Alignment, offset: u64) -> VortexResult<()> {
        let unit = alignment.as_usize() as u64;
        let padding = (offset % unit + unit - self.sink.length() % unit) % unit;
        self.append(vec![0_u8; padding as usize]).await
    }

    fn add(&mut self, segment: SegmentSpec) -> VortexResult<SegmentId> {
        self.segments.push(segment);
        SegmentId::try_from(self.segments.len() - 1)
    }
}

/// Has the file while columns are encoded.
struct EncodedSegments(Mutex<Option<Output>>);

#[async_trait]
impl SegmentSink for EncodedSegments {
    async fn write(&self, place: SequenceId, buffers: Vec<ByteBuffer>) -> VortexResult<SegmentId> {
        self.append(place, buffers).await
    }
}

impl EncodedSegments {
    async fn append(&self, mut place: SequenceId, buffers: Vec<ByteBuffer>) -> VortexResult<SegmentId> {
        place.collapse().await;
        let mut locked = self.0.lock().await;
        let output = locked.as_mut().ok_or_else(|| vortex_err!("a segment came after the last one"))?;
        // The first buffer carries the alignment of the whole segment.
        let alignment = buffers.first().map_or_else(Alignment::none, |buffer| buffer.alignment());
        output.align(alignment, 0).await?;
        let offset = output.sink.length();
        for buffer in buffers {
            output.append(buffer).await?;
        }
        let length = u32::try_from(output.sink.length() - offset)?;
        output.add(SegmentSpec { offset, length, alignment })
    }
}

/// A file whose encoded columns are written.
pub(crate) struct Splice {
    output: Output,
    encodings: ReadContext,
    encoded: LayoutRef,
    /// The new numbers of the segments that are in the base or copied, by their former ones.
    numbers: HashMap<u32, SegmentId>,
    /// How many segments are in the base.
    shared: usize,
}

impl Splice {
    /// Begins a file with the columns of `rows`. If the sink is not at its start, it continues a base.
    pub(crate) async fn encode(
        sink: HashingSink,
        stored: &StoredColumns,
        (strategy, session): (Arc<dyn LayoutStrategy>, &VortexSession),
        (dtype, rows): (DType, BoxStream<'static, ArrayRef>),
    ) -> VortexResult<Self> {
        let base = sink.length();
        let mut output = Output { sink, segments: Vec::new() };
        let mut numbers = HashMap::new();
        for segment in stored.segments.iter().take_while(|segment| segment.byte_range().end <= base) {
            let number = output.add(*segment)?;
            numbers.insert(*number, number);
        }
        if base == 0 {
            output.append(MAGIC_BYTES).await?;
        }
        let segments = Arc::new(EncodedSegments(Mutex::new(Some(output))));
        let encodings = ArrayContext::new(stored.encodings.clone())
            .with_allowed_ids(session.enabled_component_ids(ComponentKind::Array).into_iter().collect());
        let context = LayoutWriterContext::new(encodings.clone())
            .with_allowed_aggregates(session.enabled_component_ids(ComponentKind::Aggregate).into_iter().collect());
        let (mut place, end) = SequenceId::root().split();
        let chunks = rows.map(move |array| VortexResult::Ok((place.advance(), array)));
        let chunks = SequentialStreamAdapter::new(dtype, chunks).sendable();
        let target: SegmentSinkRef = segments.clone();
        let encoded = strategy.write_stream(context, target, chunks, end, session).await?;
        let output = segments.0.lock().await.take().ok_or_else(|| vortex_err!("the file has been taken"))?;
        Ok(Self { output, encodings: ReadContext::new(encodings.to_ids()), encoded, shared: numbers.len(), numbers })
    }

    /// Of the encoded columns.
    pub(crate) fn rows(&self) -> u64 {
        self.encoded.row_count()
    }

    /// What is still to be copied of the stored columns.
    pub(crate) fn runs(&self, stored: &StoredColumns) -> Vec<Run> {
        let mut runs: Vec<Run> = Vec::new();
        for (number, segment) in stored.used.iter().copied().filter(|(number, _)| !self.numbers.contains_key(number)) {
            match runs.last_mut() {
                Some(run) if run.leads_to(number, &segment) => {
                    run.bytes.end = run.bytes.end.max(segment.byte_range().end);
                    run.segments.push((number, segment));
                }
                _ => runs.push(Run { bytes: segment.byte_range(), segments: vec![(number, segment)] }),
            }
        }
        runs
    }

    /// Gives the segments of a run their places. Returns the bytes of the stored file that are to be appended next.
    pub(crate) async fn begin_run(&mut self, run: &Run) -> VortexResult<Range<u64>> {
        let alignment = run.segments.iter().map(|(_, segment)| segment.alignment).max().unwrap_or_else(Alignment::none);
        self.output.align(alignment, run.bytes.start).await?;
        for (number, segment) in &run.segments {
            let offset = self.output.sink.length() + (segment.offset - run.bytes.start);
            self.numbers.insert(*number, self.output.add(SegmentSpec { offset, ..*segment })?);
        }
        Ok(run.bytes.clone())
    }

    pub(crate) async fn append(&mut self, bytes: bytes::Bytes) -> VortexResult<()> {
        self.output.append(bytes).await
    }

    /// Ends the file, which has columns of these stored names with so many NULLs. Each is copied or was encoded, in this order.
    pub(crate) async fn finish(
        mut self,
        stored: &StoredColumns,
        columns: &[(&str, u64)],
    ) -> VortexResult<(HashingSink, WrittenFooter)> {
        let footer = self.footer(stored, columns)?;
        let buffers = footer.clone().into_serializer().with_offset(self.output.sink.length()).serialize()?;
        for buffer in buffers {
            self.output.append(buffer).await?;
        }
        Ok((self.output.sink, WrittenFooter { footer, encodings: self.encodings }))
    }

    fn footer(&self, stored: &StoredColumns, columns: &[(&str, u64)]) -> VortexResult<Footer> {
        let (mut encoded, mut layouts) = (self.encoded.children()?.into_iter(), Vec::new());
        let names = || columns.iter().map(|(name, _)| *name).chain(stored.hidden.iter().map(String::as_str));
        for name in names() {
            layouts.push(match stored.layouts.get(name) {
                Some((layout, last)) if (*last as usize) < self.shared => Arc::clone(layout),
                Some((layout, _)) => self.renumbered(layout)?,
                None => encoded.next().ok_or_else(|| vortex_err!("column '{}' was not written", name))?,
            });
        }
        let names: FieldNames = names().collect();
        let fields = StructFields::new(names, layouts.iter().map(|layout| layout.dtype().clone()).collect());
        let dtype = DType::Struct(fields, Nullability::NonNullable);
        let count = |nulls: u64| StatsSet::of(Stat::NullCount, Precision::Exact(ScalarValue::from(nulls)));
        let unknown = stored.hidden.iter().map(|_| StatsSet::default());
        let counts = columns.iter().map(|(_, nulls)| count(*nulls)).chain(unknown).collect();
        let statistics = FileStatistics::new_with_dtype(counts, &dtype);
        let root = StructLayout::new(self.rows(), dtype, layouts).into_layout();
        Ok(Footer::new(root, self.output.segments.clone().into(), Some(statistics), self.encodings.clone()))
    }

    /// The same layout over the copies of its segments.
    fn renumbered(&self, layout: &LayoutRef) -> VortexResult<LayoutRef> {
        let copy =
            |id: &SegmentId| self.numbers.get(&**id).copied().ok_or_else(|| vortex_err!("{} was not copied", id));
        let segments = layout.segment_ids().iter().map(copy).collect::<VortexResult<Vec<_>>>()?;
        let children =
            layout.children()?.iter().map(|child| self.renumbered(child)).collect::<VortexResult<Vec<_>>>()?;
        let (session, id) = (read_session(), layout.encoding_id());
        let encoding = session.layouts().registry().get(&id);
        let encoding = encoding.ok_or_else(|| vortex_err!("the layout {} is not supported", id))?;
        let context = LayoutBuildContext { session, array_read_ctx: &self.encodings };
        let children = layout_children(children);
        encoding.build(layout.dtype(), layout.row_count(), &layout.metadata(), segments, children.as_ref(), &context)
    }
}
