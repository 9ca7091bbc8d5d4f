//! Decompresses all frames of a zstd file. DataFusion's decoder silently stops after the first, so each gets its own.
use std::{io, sync::Arc};

use bytes::Bytes;
use datafusion::{
    datasource::file_format::file_compression_type::FileCompressionType,
    error::{DataFusionError, Result},
};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt},
    sync::Mutex,
};
use tokio_util::io::StreamReader;

type Pieces = BoxStream<'static, Result<Bytes>>;
type Input = Arc<Mutex<StreamReader<Pieces, Bytes>>>;

const FRAME: u32 = 0xFD2F_B528;
const SKIPPABLE_FRAME: u32 = 0x184D_2A50;

pub(super) fn decompress(input: Pieces) -> Pieces {
    let input: Input = Arc::new(Mutex::new(StreamReader::new(input)));
    stream::try_unfold(input, next_frame).try_flatten().boxed()
}

/// The content of the next frame (RFC 8878, section 3.1).
async fn next_frame(input: Input) -> Result<Option<(Pieces, Input)>> {
    let mut reader = input.lock().await;
    loop {
        if reader.fill_buf().await?.is_empty() {
            return Ok(None);
        }
        match reader.read_u32_le().await? {
            FRAME => break,
            magic if magic & !0xF == SKIPPABLE_FRAME => {
                let size = u64::from(reader.read_u32_le().await?);
                let mut skipped = (&mut *reader).take(size);
                if tokio::io::copy(&mut skipped, &mut tokio::io::sink()).await? < size {
                    return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
                }
            }
            _ => return Err(DataFusionError::IoError(io::Error::other("invalid frame header"))),
        }
    }
    let flags = reader.read_u8().await?;
    let single_segment = usize::from(flags & 0x20 != 0);
    let dictionary_id = [0, 1, 2, 4][usize::from(flags & 3)];
    let content_size = [single_segment, 2, 4, 8][usize::from(flags >> 6)];
    let checksum = if flags & 4 == 0 { 0 } else { 4 };
    let mut header = FRAME.to_le_bytes().to_vec();
    header.push(flags);
    header.resize(5 + (1 - single_segment) + dictionary_id + content_size, 0);
    reader.read_exact(&mut header[5..]).await?;
    drop(reader);

    let blocks = stream::try_unfold(Some(Arc::clone(&input)), move |input| next_block(input, checksum));
    let frame = stream::iter([Ok(Bytes::from(header))]).chain(blocks).boxed();
    Ok(Some((FileCompressionType::ZSTD.convert_stream(frame)?, input)))
}

/// The next block of a frame; the last one comes with the checksum.
async fn next_block(input: Option<Input>, checksum: usize) -> Result<Option<(Bytes, Option<Input>)>> {
    let Some(input) = input else { return Ok(None) };
    let mut reader = input.lock().await;
    let mut block = vec![0; 3];
    reader.read_exact(&mut block).await?;
    let header = u32::from_le_bytes([block[0], block[1], block[2], 0]) as usize;
    let (last, run_length) = (header & 1 == 1, header & 6 == 2);
    let size = if run_length { 1 } else { header >> 3 };
    block.resize(3 + size + if last { checksum } else { 0 }, 0);
    reader.read_exact(&mut block[3..]).await?;
    drop(reader);
    Ok(Some((block.into(), (!last).then_some(input))))
}
