//! Reads and checks the footer of a Parquet file, and repairs the known mistakes of old writers.
use ancho_core::error::Result;
use bytes::Bytes;
use parquet::{
    errors::{ParquetError, Result as ParquetResult},
    file::metadata::{
        ColumnChunkMetaData, FileMetaData, ParquetMetaData, ParquetMetaDataOptions, ParquetMetaDataReader,
        ParquetStatisticsPolicy, RowGroupMetaData,
    },
};

use super::{
    super::{binary::Source, format::Split},
    leaves::{self, FileColumn},
    nesting,
};

/// The end of the file that is read first. Most footers fit.
const TAIL_BYTES: u64 = 64 << 10;
/// The footer's length and the magic bytes.
const TRAILER_BYTES: u64 = 8;
const MAX_FOOTER_BYTES: u64 = 512 << 20;
/// Groups inside each other. A list or a map takes two.
const MAX_DEPTH: usize = 128;
/// The most that a dictionary page's header takes.
const PAGE_HEADER_BYTES: i64 = 100;

/// What a file says about itself.
pub(super) struct Footer {
    /// For the decoder: its schema has plain bytes for the types that [`leaves`] decodes.
    pub metadata: ParquetMetaData,
    pub columns: Vec<FileColumn>,
    /// Stored size.
    pub bytes: u64,
}

impl Footer {
    /// Nothing is cached, so a footer always belongs to the version of the file that is read.
    pub async fn read(source: &Source, statistics: bool) -> Result<Self> {
        Self::read_with(source, statistics, true).await
    }

    /// Without `hints`, an embedded Arrow schema is ignored. It would hide the file's field IDs.
    pub async fn read_with(source: &Source, statistics: bool, hints: bool) -> Result<Self> {
        let encoded = fetch(source).await?;
        if nesting::exceeds(&encoded, MAX_DEPTH) {
            return Err(source.unreadable(format_args!("its schema is nested more than {MAX_DEPTH} levels deep")));
        }
        Self::decode(&encoded, source.file.size(), statistics, hints).map_err(|error| match error {
            ParquetError::General(cause) => source.unreadable(cause),
            other => source.unreadable(other),
        })
    }

    fn decode(encoded: &[u8], file_bytes: u64, statistics: bool, hints: bool) -> ParquetResult<Self> {
        let policy = if statistics { ParquetStatisticsPolicy::KeepAll } else { ParquetStatisticsPolicy::SkipAll };
        let options = ParquetMetaDataOptions::new()
            .with_column_stats_policy(policy)
            .with_size_stats_policy(ParquetStatisticsPolicy::SkipAll)
            .with_encoding_stats_policy(ParquetStatisticsPolicy::SkipAll);
        let decode = |bytes: &[u8]| ParquetMetaDataReader::decode_metadata_with_options(bytes, Some(&options));
        let decoded = decode(encoded).or_else(|error| decode(&nesting::without_dremio_lists(encoded).ok_or(error)?))?;
        let mut file = decoded.file_metadata().clone();
        if !hints {
            let (writer, orders) = (file.created_by().map(str::to_owned), file.column_orders().cloned());
            file = FileMetaData::new(file.version(), file.num_rows(), writer, None, file.schema_descr_ptr(), orders);
        }
        let mut groups = decoded.into_builder().take_row_groups();
        let bytes = encoded.len() as u64;
        repair_chunks(&mut groups, file.created_by(), (file_bytes - TRAILER_BYTES - bytes) as i64)?;
        let repaired = FileMetaData::new(
            file.version(),
            count_rows(&groups, file.num_rows())?,
            file.created_by().map(str::to_owned),
            file.key_value_metadata().cloned(),
            leaves::decoder_schema(file.schema_descr())?,
            file.column_orders().cloned(),
        );
        Ok(Self { metadata: ParquetMetaData::new(repaired, groups), columns: leaves::columns(&file)?, bytes })
    }

    /// One split for each row group.
    pub fn row_groups(&self) -> Vec<Split> {
        let mut next = 1;
        let splits = self.metadata.row_groups().iter().zip(0_u64..).map(|(group, index)| {
            let (first, rows) = (next, group.num_rows() as u64);
            next += rows;
            Split { range: index..index + 1, first, rows: Some(rows), bytes: group.compressed_size().max(0) as u64 }
        });
        splits.collect()
    }
}

/// The footer's bytes.
async fn fetch(source: &Source) -> Result<Bytes> {
    let size = source.file.size();
    if size < TRAILER_BYTES {
        return Err(source.unreadable(format_args!("it has only {size} bytes")));
    }
    let tail_start = size.saturating_sub(TAIL_BYTES);
    let tail = source.file.range(tail_start..size).await?;
    let length = match tail[..] {
        [.., a, b, c, d, b'P', b'A', b'R', b'1'] => u64::from(u32::from_le_bytes([a, b, c, d])),
        [.., b'P', b'A', b'R', b'E'] => return Err(source.unreadable("encrypted files are not supported")),
        _ => return Err(source.unreadable("it does not end in `PAR1`, so it is truncated or in another format")),
    };
    let end = size - TRAILER_BYTES;
    let Some(start) = end.checked_sub(length) else {
        return Err(source.unreadable("it is corrupt: its footer is longer than the file"));
    };
    if length > MAX_FOOTER_BYTES {
        return Err(source.unreadable(format_args!("its footer is larger than {} MiB", MAX_FOOTER_BYTES >> 20)));
    }
    match start.checked_sub(tail_start) {
        Some(offset) => Ok(tail.slice(offset as usize..(offset + length) as usize)),
        None => source.file.range(start..end).await,
    }
}

fn corrupt(cause: &str) -> ParquetError {
    ParquetError::General(format!("it is corrupt: {cause}"))
}

/// The rows of all row groups. Some writers left the file's own count at 0.
fn count_rows(groups: &[RowGroupMetaData], stated: i64) -> ParquetResult<i64> {
    let sum = groups.iter().try_fold(0_i64, |sum, group| sum.checked_add(group.num_rows()).filter(|next| *next >= sum));
    match sum {
        Some(rows) if stated == rows || stated == 0 => Ok(rows),
        Some(rows) => Err(corrupt(&format!("its footer counts {stated} rows, but its row groups count {rows}"))),
        None => Err(corrupt("a row group has an impossible number of rows")),
    }
}

fn start(chunk: &ColumnChunkMetaData) -> i64 {
    chunk.dictionary_page_offset().filter(|offset| *offset > 0).unwrap_or(chunk.data_page_offset())
}

/// Before version 1.2.9, parquet-mr left the header of the dictionary page out of a column chunk's size.
fn understates_sizes(writer: &str) -> bool {
    let version = writer.strip_prefix("parquet-mr version ").unwrap_or_default();
    writer == "parquet-mr" || ["1.0.", "1.1.", "1.2."].iter().any(|old| version.starts_with(old))
}

/// Gives each column chunk its true byte range, which must end before the footer at `data_end`.
fn repair_chunks(groups: &mut [RowGroupMetaData], writer: Option<&str>, data_end: i64) -> ParquetResult<()> {
    let mut boundaries: Vec<i64> = Vec::new();
    if writer.is_some_and(understates_sizes) {
        boundaries.extend(groups.iter().flat_map(RowGroupMetaData::columns).map(start).chain([data_end]));
        boundaries.sort_unstable();
    }
    for chunk in groups.iter_mut().filter(|group| group.num_rows() != 0).flat_map(RowGroupMetaData::columns_mut) {
        let (from, stated) = (start(chunk), chunk.compressed_size());
        if from < 0 || stated < 0 || from.saturating_add(stated) > data_end {
            return Err(corrupt(&format!("the data of column {} lies outside the file", chunk.column_path())));
        }
        let next = boundaries.get(boundaries.partition_point(|boundary| *boundary < from + stated));
        let size = next.map(|next| next - from).filter(|size| size - stated <= PAGE_HEADER_BYTES).unwrap_or(stated);
        // Some writers say 0 for "no dictionary".
        let dictionary = chunk.dictionary_page_offset().filter(|offset| *offset > 0);
        if size != stated || dictionary != chunk.dictionary_page_offset() {
            let builder = chunk.clone().into_builder();
            *chunk = builder.set_total_compressed_size(size).set_dictionary_page_offset(dictionary).build()?;
        }
    }
    Ok(())
}
