//! One version of the file at a URL, as a read-only store for the readers of files.
use std::{fmt, ops::Range, sync::Arc};

use ancho_core::{
    clock::now_ms,
    error::{Error, ErrorKind, Result},
    source::remote::http::Options,
};
use ancho_macros::async_trait;
use bytes::Bytes;
use chrono::{DateTime, Utc};
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use object_store::{
    Attributes, CopyOptions, Error as StoreError, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload,
    ObjectMeta, ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result as StoreResult, path::Path,
};
use reqwest::{
    StatusCode,
    header::{CONTENT_RANGE, ETAG, HeaderMap, LAST_MODIFIED},
};

use super::{
    body::{Body, Limits},
    client::{Call, Client, Response, text},
    links,
};

/// A file of at most this size is fetched once, and travels with the plan.
pub(super) const SMALL_BYTES: u64 = 1 << 20;

const DEFAULT_MAX_BYTES: u64 = 4 << 30;

pub(super) struct FileStore {
    /// `e_tag` is the server's tag if the file is read in ranges, the digest if it is on disk, and otherwise `None`.
    pub(super) meta: ObjectMeta,
    content: Content,
}

enum Content {
    Downloaded(Body),
    /// With the limit of a response.
    Ranges(Box<Client>, u64),
}

/// Whether the version is one that the server can send ranges of. A weak tag does not promise equal bytes.
pub(super) fn has_ranges(tag: Option<&str>) -> bool {
    tag.is_some_and(|tag| tag.starts_with('"'))
}

fn max_bytes(options: &Options) -> u64 {
    options.max_response_bytes.unwrap_or(DEFAULT_MAX_BYTES)
}

impl FileStore {
    /// The current version. It is downloaded, unless it is large and can be read in ranges.
    /// Also returns whether the response links to a next page.
    pub(super) async fn open(options: &Options) -> Result<(Self, bool)> {
        let client = Client::new(options)?;
        let first = get(&client, options, Some(0..SMALL_BYTES)).await?;
        let has_next_page = links::next(&first.headers).is_some();
        let size = content_range(&first.headers).map(|(_, size)| size);
        let tag = text(&first.headers, &ETAG).map(str::to_owned);
        let store = match (first.status, size) {
            (StatusCode::OK, _) => Self::downloaded(first),
            (StatusCode::PARTIAL_CONTENT, Some(size)) if size == first.body.size() => Self::downloaded(first),
            (StatusCode::PARTIAL_CONTENT, Some(size)) if size > SMALL_BYTES && has_ranges(tag.as_deref()) => {
                let content = Content::Ranges(Box::new(client), max_bytes(options));
                Self { meta: describe(&first.headers, size, tag), content }
            }
            _ => Self::download(options).await?,
        };
        Ok((store, has_next_page))
    }

    /// The current version, by one request.
    pub(super) async fn download(options: &Options) -> Result<Self> {
        let client = Client::new(options)?;
        let response = get(&client, options, None).await?;
        if response.status != StatusCode::OK {
            return Err(Error::unavailable(format!("the server answers {} and not with the file", response.status)));
        }
        Ok(Self::downloaded(response))
    }

    /// A version that [`has_ranges`].
    pub(super) fn in_ranges(options: &Options, meta: ObjectMeta) -> Result<Self> {
        Ok(Self { meta, content: Content::Ranges(Box::new(Client::new(options)?), max_bytes(options)) })
    }

    pub(super) fn in_memory(meta: ObjectMeta, bytes: Bytes) -> Self {
        Self { meta, content: Content::Downloaded(Body::Memory(bytes)) }
    }

    fn downloaded(Response { headers, body, .. }: Response) -> Self {
        let digest = match &body {
            Body::Memory(_) => None,
            Body::Disk { digest, .. } => Some(digest.clone()),
        };
        Self { meta: describe(&headers, body.size(), digest), content: Content::Downloaded(body) }
    }

    async fn range(&self, range: Range<u64>) -> Result<Bytes> {
        let length = range.end - range.start;
        match &self.content {
            _ if length == 0 => Ok(Bytes::new()),
            Content::Downloaded(Body::Memory(bytes)) => Ok(bytes.slice(range.start as usize..range.end as usize)),
            Content::Downloaded(Body::Disk { file, .. }) => {
                let file = Arc::clone(file);
                let read = tokio::task::spawn_blocking(move || file.read(range).map(Bytes::from));
                let read = read.await.map_err(|error| Error::internal(format!("read a download: {error}")))?;
                read.map_err(|error| Error::unavailable(format!("read a download: {error}")))
            }
            Content::Ranges(client, max_bytes) => {
                let (version, limits) = (self.meta.e_tag.as_deref(), Limits { in_memory: length, total: *max_bytes });
                let call = Call { url: &client.base, body: "", range: Some(range.clone()), version, limits };
                let Response { headers, body, .. } = client.fetch(&call).await?;
                // Not every server honours `If-Match`.
                if text(&headers, &ETAG) != version || content_range(&headers) != Some((range, self.meta.size)) {
                    return Err(Error::conflict("the file has changed"));
                }
                body.into_bytes()
            }
        }
    }
}

async fn get(client: &Client, options: &Options, range: Option<Range<u64>>) -> Result<Response> {
    let limits = Limits { in_memory: SMALL_BYTES, total: max_bytes(options) };
    client.fetch(&Call { url: &client.base, body: "", range, version: None, limits }).await
}

/// The path is empty, so that messages call the file by its URL.
fn describe(headers: &HeaderMap, size: u64, e_tag: Option<String>) -> ObjectMeta {
    let modified = text(headers, &LAST_MODIFIED).and_then(|time| DateTime::parse_from_rfc2822(time).ok());
    let now = || DateTime::from_timestamp_millis(i64::try_from(now_ms()).ok()?);
    let last_modified = modified.map(|time| time.with_timezone(&Utc)).or_else(now).unwrap_or_default();
    ObjectMeta { location: Path::default(), last_modified, size, e_tag, version: None }
}

/// The bytes that a response has, and the size of the file.
fn content_range(headers: &HeaderMap) -> Option<(Range<u64>, u64)> {
    let (range, size) = text(headers, &CONTENT_RANGE)?.strip_prefix("bytes ")?.split_once('/')?;
    let (first, last) = range.split_once('-')?;
    Some((first.parse::<u64>().ok()?..last.parse::<u64>().ok()?.checked_add(1)?, size.parse().ok()?))
}

/// The variant that the readers take for an error of the same kind.
fn store_error(error: Error) -> StoreError {
    let (path, source) = (String::new(), error.message.into());
    match error.kind {
        ErrorKind::Conflict | ErrorKind::NotFound => StoreError::Precondition { path, source },
        ErrorKind::Invalid => StoreError::PermissionDenied { path, source },
        _ => StoreError::Generic { store: "HTTP", source },
    }
}

fn read_only<T>() -> StoreResult<T> {
    Err(StoreError::NotSupported { source: "a file at a URL can only be read".into() })
}

impl fmt::Debug for FileStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileStore").field("meta", &self.meta).finish_non_exhaustive()
    }
}

impl fmt::Display for FileStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HTTP")
    }
}

#[async_trait]
impl ObjectStore for FileStore {
    async fn get_opts(&self, _: &Path, options: GetOptions) -> StoreResult<GetResult> {
        if options.if_match != self.meta.e_tag {
            return Err(store_error(Error::conflict("the file has changed")));
        }
        let size = self.meta.size;
        let range = options.range.map_or(Ok(0..size), |range| range.as_range(size));
        let range = range.map_err(|error| store_error(Error::internal(error.to_string())))?;
        let bytes = self.range(range.clone()).await.map_err(store_error)?;
        let payload = GetResultPayload::Stream(stream::iter([Ok(bytes)]).boxed());
        Ok(GetResult { payload, meta: self.meta.clone(), range, attributes: Attributes::new() })
    }

    async fn put_opts(&self, _: &Path, _: PutPayload, _: PutOptions) -> StoreResult<PutResult> {
        read_only()
    }

    async fn put_multipart_opts(&self, _: &Path, _: PutMultipartOptions) -> StoreResult<Box<dyn MultipartUpload>> {
        read_only()
    }

    fn delete_stream(&self, _: BoxStream<'static, StoreResult<Path>>) -> BoxStream<'static, StoreResult<Path>> {
        stream::iter([read_only()]).boxed()
    }

    fn list(&self, _: Option<&Path>) -> BoxStream<'static, StoreResult<ObjectMeta>> {
        stream::iter([read_only()]).boxed()
    }

    async fn list_with_delimiter(&self, _: Option<&Path>) -> StoreResult<ListResult> {
        read_only()
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> StoreResult<()> {
        read_only()
    }
}
