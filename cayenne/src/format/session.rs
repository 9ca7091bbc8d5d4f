//! The Vortex sessions of this process: registries of encodings plus the place where work runs.

use std::cell::Cell;
use std::io;
use std::sync::{Arc, LazyLock};

use futures::future::BoxFuture;
use tokio::runtime::{Builder, Runtime};
use vortex::VortexSessionDefault;
use vortex::array::{ArrayRef, ExecutionCtx};
use vortex::compressor::BtrBlocksCompressorBuilder;
use vortex::dtype::{DType, FieldPath};
use vortex::editions::{CORE_2026_08_3, EditionId, EditionSessionExt};
use vortex::error::VortexExpect;
use vortex::file::WriteStrategyBuilder;
use vortex::io::runtime::{AbortHandleRef, Executor, Handle};
use vortex::io::session::RuntimeSessionExt;
use vortex::layout::LayoutStrategy;
use vortex::layout::layouts::compressed::CompressorPlugin;
use vortex::session::VortexSession;
use vortex_btrblocks::SchemeExt;
use vortex_btrblocks::schemes::integer::IntDictScheme;
use vortex_btrblocks::schemes::string::{FSSTScheme, OnPairScheme};
use vortex_btrblocks::schemes::{float, integer};

use super::columns::ColumnStrategy;
use super::json_index;

/// The encodings and layouts that files may use. Vortex defaults to its newest edition, so an upgrade of the library would
/// silently write files that earlier releases cannot read. Changing this changes the stored format.
const EDITION: EditionId = CORE_2026_08_3;

/// Also writes: files of the tail are encoded where the write runs.
static READ: LazyLock<VortexSession> = LazyLock::new(|| pinned(library_default()).with_tokio());

static ENCODER: LazyLock<Arc<dyn Executor>> = LazyLock::new(|| Arc::new(BlockingPoolEncoder(None)));

static BOUNDED_ENCODER: LazyLock<Arc<dyn Executor>> = LazyLock::new(|| bounded_encoder("encoder"));
static REFRESH_ENCODER: LazyLock<Arc<dyn Executor>> = LazyLock::new(|| bounded_encoder("refresh-encoder"));

static WRITE: LazyLock<VortexSession> = LazyLock::new(|| session_on(&ENCODER));
static BOUNDED_WRITE: LazyLock<VortexSession> = LazyLock::new(|| session_on(&BOUNDED_ENCODER));
static REFRESH_WRITE: LazyLock<VortexSession> = LazyLock::new(|| session_on(&REFRESH_ENCODER));

thread_local! {
    static USES_REFRESH_ENCODERS: Cell<bool> = const { Cell::new(false) };
}

/// Files that this thread begins are encoded by a pool of their own. Encoder threads inherit the priority of the thread that
/// starts them, so one with a low priority must not share them with other writes.
pub fn use_refresh_encoders() {
    USES_REFRESH_ENCODERS.set(true);
}

fn bounded_encoder(thread_name: &str) -> Arc<dyn Executor> {
    // Only its blocking threads are used. A runtime without drivers has nothing that could fail.
    let threads = Builder::new_current_thread().max_blocking_threads(cores()).thread_name(thread_name).build().ok();
    Arc::new(BlockingPoolEncoder(threads))
}

fn session_on(executor: &Arc<dyn Executor>) -> VortexSession {
    pinned(library_default()).with_handle(Handle::new(Arc::downgrade(executor)))
}

fn library_default() -> VortexSession {
    <VortexSession as VortexSessionDefault>::default()
}

/// The session, writing [`EDITION`] in place of its own core edition.
fn pinned(session: VortexSession) -> VortexSession {
    session.enable_edition(EDITION).vortex_expect("Vortex registers all of its frozen editions");
    session
}

/// For reading: decoding runs where the query runs.
pub(crate) fn read_session() -> &'static VortexSession {
    &READ
}

/// For writing: encoding runs on the blocking pool of the current Tokio runtime.
pub(crate) fn write_session() -> &'static VortexSession {
    &WRITE
}

/// As [`write_session`], on one thread per core for all files together. Every column of every open file would otherwise have
/// threads of its own, each with a block half encoded and with what the allocator keeps for it.
pub(crate) fn bounded_write_session() -> &'static VortexSession {
    if USES_REFRESH_ENCODERS.get() { &REFRESH_WRITE } else { &BOUNDED_WRITE }
}

/// Cores that this process may use.
pub(crate) fn cores() -> usize {
    static CORES: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    *CORES
}

/// Called when a column is begun, by whoever encodes it.
pub(crate) type BeginColumn = Arc<dyn Fn() -> io::Result<()> + Send + Sync>;

/// What turns rows into a file. A `light` one has Zstandard for text, which needs no training.
pub(crate) fn write_strategy(
    rows: &DType,
    compression: Compression,
    light: bool,
    begin: Option<BeginColumn>,
) -> Arc<dyn LayoutStrategy> {
    let session = write_session();
    let mut default = BtrBlocksCompressorBuilder::from_session(session);
    if light {
        default = default.exclude_schemes([FSSTScheme.id(), OnPairScheme.id()]);
    }
    let compressor = match compression {
        Compression::Btrblocks if light => {
            default.with_compact().exclude_schemes([integer::PcoScheme.id(), float::PcoScheme.id()])
        }
        Compression::Btrblocks => default,
        Compression::Zstd => default.with_compact(),
    };
    let mut builder = WriteStrategyBuilder::from_session(session).with_btrblocks_builder(compressor.clone());
    if let Some(fields) = rows.as_struct_fields_opt().filter(|_| !light && compression == Compression::Btrblocks) {
        // The strategy makes the dictionaries of integers itself.
        let schemes = Arc::new(compressor.clone().exclude_schemes([IntDictScheme.id()]).build());
        let names = fields.names().iter().map(AsRef::<str>::as_ref);
        let indexed: Vec<&str> = names.filter_map(json_index::document_of).collect();
        for (name, column) in fields.names().iter().zip(fields.fields()) {
            if ColumnStrategy::takes(&column) {
                let text: &str = name.as_ref();
                let is_documents = indexed.contains(&text) || json_index::is_directory(text);
                let own = ColumnStrategy { schemes: Arc::clone(&schemes), begin: begin.clone(), is_documents };
                builder = builder.with_field_writer(FieldPath::from_name(name.clone()), Arc::new(own));
            }
        }
    }
    // The first block of each other column goes through this, to see whether a dictionary is worth while.
    let probe = compressor.build();
    let probe: Arc<dyn CompressorPlugin> = Arc::new(move |chunk: &ArrayRef, context: &mut ExecutionCtx| {
        if let Some(begin) = &begin {
            begin()?;
        }
        probe.compress(chunk, context)
    });
    builder.with_probe_compressor(probe).build()
}

/// The same blocks and zone statistics, without compression.
pub(crate) fn plain_strategy() -> Arc<dyn LayoutStrategy> {
    WriteStrategyBuilder::from_session(write_session())
        .with_btrblocks_builder(BtrBlocksCompressorBuilder::empty())
        .build()
}

/// Compressing one block takes milliseconds, too long for a worker that also answers queries and
/// heartbeats; so that work goes to blocking threads, of this runtime or of the current one. Several blocks of several columns are
/// compressed at once, as many as Vortex hands out.
struct BlockingPoolEncoder(Option<Runtime>);

impl Executor for BlockingPoolEncoder {
    fn spawn(&self, future: BoxFuture<'static, ()>) -> AbortHandleRef {
        Box::new(tokio::spawn(future).abort_handle())
    }

    fn spawn_cpu(&self, task: Box<dyn FnOnce() + Send + 'static>) -> AbortHandleRef {
        let running = match &self.0 {
            Some(own) => own.spawn_blocking(task),
            None => tokio::task::spawn_blocking(task),
        };
        Box::new(running.abort_handle())
    }

    fn spawn_blocking_io(&self, task: Box<dyn FnOnce() + Send + 'static>) -> AbortHandleRef {
        Box::new(tokio::task::spawn_blocking(task).abort_handle())
    }
}

/// How rows are encoded. Files of both kinds are read alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Compression {
    /// Light encodings that are chosen per block and evaluated without decoding.
    #[default]
    Btrblocks,
    /// Also Zstandard for texts and Pco for numbers: smaller files, slower to write and to read.
    Zstd,
}

#[cfg(test)]
mod tests {
    use arrow::array::{Int64Array, RecordBatch};
    use futures::stream;
    use vortex::array::stream::ArrayStreamAdapter;
    use vortex::arrow::ArrowSessionExt;
    use vortex::editions::CORE_2026_08_0;
    use vortex::file::WriteOptionsSessionExt;

    use super::*;

    /// Whether a file written in the session lists an encoding that came with core2026.08.1.
    async fn lists_onpair(session: &VortexSession) -> bool {
        let rows = RecordBatch::try_from_iter([("a", Arc::new(Int64Array::from(vec![1, 2, 3])) as _)]).unwrap();
        let schema = rows.schema();
        let array = session.arrow().from_arrow_record_batch(rows, &schema).unwrap();
        let rows = ArrayStreamAdapter::new(array.dtype().clone(), stream::iter([Ok(array)]));
        let mut file = Vec::new();
        session.write_options().write(&mut file, rows).await.unwrap();
        let name = b"vortex.onpair";
        file.windows(name.len()).any(|bytes| bytes == name)
    }

    #[tokio::test]
    async fn every_session_writes_the_edition_of_the_first_release_and_no_other() {
        for session in [read_session(), write_session(), bounded_write_session()] {
            // The library also enables the edition of its JSON type, as it did in the first release.
            let expected = [EditionId::new("core", 2026, 8, 3), EditionId::new("json", 2026, 8, 0)];
            let editions = session.enabled_editions().editions();
            assert!(editions.len() == 2 && expected.iter().all(|id| editions.contains(id)), "{editions:?}");
        }
    }

    #[tokio::test]
    async fn the_pin_decides_what_is_written_when_the_library_has_another_default() {
        let other = library_default().with_tokio();
        other.enable_edition(CORE_2026_08_0).unwrap();
        assert!(!lists_onpair(&other).await);
        assert!(lists_onpair(&pinned(other)).await);
    }
}
