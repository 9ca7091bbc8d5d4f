//! Reads a spill file. Each batch goes straight into one buffer of its size, which its columns then share.
//!
//! DataFusion's reader copies each byte twice more, into a buffer that grows, and checks the UTF-8 of views one by one.
use std::{
    collections::VecDeque,
    fs::File,
    io::{self, Read},
    sync::Arc,
};

use ancho_core::ipc::string_views;
use arrow::{array::RecordBatch, buffer::Buffer, datatypes::SchemaRef, ipc::reader::StreamDecoder};
use datafusion::{
    common::{internal_datafusion_err, runtime::SpawnedTask},
    error::{DataFusionError, Result},
    execution::{SendableRecordBatchStream, SpillFile},
    physical_plan::{coop::make_cooperative, stream::RecordBatchStreamAdapter},
};
use futures::stream::try_unfold;

/// A finished IPC stream on disk.
#[derive(Clone)]
pub(super) struct Stored {
    pub(super) file: Arc<dyn SpillFile>,
    /// The bytes of each piece of the file: a batch with the messages before it, or the end of the stream.
    pub(super) lengths: Arc<[usize]>,
    /// Whether its header has the schema [`as_binary`](string_views::as_binary).
    pub(super) is_binary: bool,
}

impl Stored {
    /// Holds at most `read_bytes` of the file at a time, or one batch.
    pub(super) fn read(&self, schema: &SchemaRef, read_bytes: usize) -> SendableRecordBatchStream {
        let reader = Reader {
            stored: self.clone(),
            schema: Arc::clone(schema),
            read_bytes,
            open: None,
            next: 0,
            pieces: VecDeque::new(),
            decoder: StreamDecoder::new(),
        };
        let batches = try_unfold(Box::new(reader), |mut reader| async move {
            let batch = reader.next_batch().await?;
            Ok::<_, DataFusionError>(batch.map(|batch| (batch, reader)))
        });
        make_cooperative(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(schema), batches)))
    }
}

struct Reader {
    /// It is closed before `stored` deletes the file, since the last close of a deleted file waits for the disk.
    open: Option<File>,
    stored: Stored,
    schema: SchemaRef,
    read_bytes: usize,
    /// The first piece that has not been read.
    next: usize,
    /// Read, but not decoded.
    pieces: VecDeque<Buffer>,
    decoder: StreamDecoder,
}

impl Reader {
    async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            if let Some(batch) = self.decode()? {
                return Ok(Some(batch));
            }
            if self.next == self.stored.lengths.len() {
                return Ok(None);
            }
            self.read_pieces().await?;
        }
    }

    fn decode(&mut self) -> Result<Option<RecordBatch>> {
        while let Some(mut piece) = self.pieces.pop_front() {
            let Some(batch) = self.decoder.decode(&mut piece)? else { continue };
            // A batch without buffers comes out only with the piece after it.
            if !piece.is_empty() {
                self.pieces.push_front(piece);
            }
            return Ok(Some(if self.stored.is_binary { string_views::checked(&batch, &self.schema)? } else { batch }));
        }
        Ok(None)
    }

    async fn read_pieces(&mut self) -> Result<()> {
        let (mut lengths, mut total) = (Vec::<usize>::new(), 0_usize);
        for &length in &self.stored.lengths[self.next..] {
            total += length;
            if total > self.read_bytes && !lengths.is_empty() {
                break;
            }
            lengths.push(length);
        }
        self.next += lengths.len();
        let path = self.stored.file.path().ok_or_else(|| internal_datafusion_err!("a spill file has no path"))?;
        let (path, open) = (path.to_path_buf(), self.open.take());
        let read = move || -> io::Result<(File, VecDeque<Buffer>)> {
            let file = open.map_or_else(|| File::open(&path), Ok)?;
            let pieces = lengths.iter().map(|length| next_piece(&file, *length)).collect::<io::Result<_>>()?;
            Ok((file, pieces))
        };
        let joined = SpawnedTask::spawn_blocking(read).join().await;
        let (file, pieces) = joined.map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))??;
        (self.open, self.pieces) = (Some(file), pieces);
        Ok(())
    }
}

fn next_piece(file: &File, length: usize) -> io::Result<Buffer> {
    // Unlike `read_exact`, this needs no zeroed memory.
    let mut bytes = Vec::<u8>::with_capacity(length);
    if Read::take(file, length as u64).read_to_end(&mut bytes)? < length {
        return Err(io::Error::new(
            io::ErrorKind::UnexpectedEof,
            "a spill file is shorter than what was written to it",
        ));
    }
    Ok(Buffer::from_vec(bytes))
}
