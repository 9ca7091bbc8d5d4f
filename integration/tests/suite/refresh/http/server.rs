//! A web server on loopback, with replies that a test sets and a log of its requests.
use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    path::Path,
    process::Command,
    sync::{Arc, Mutex},
    time::Duration,
};

use anyhow::ensure;
use axum::{
    Router,
    body::Body,
    extract::State,
    http::{HeaderMap, Uri},
    response::Response,
    serve::Listener,
};
use bytes::Bytes;
use futures::stream;
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

#[derive(Clone)]
pub enum Reply {
    /// Without ranges, length or tag.
    Plain(Bytes),
    /// With ranges and this tag. `If-Match` is ignored.
    Tagged(Bytes, &'static str),
    Status(u16),
    /// A schema registry's 404, with this error code.
    Missing(u32),
    Redirect(String),
    /// With the link to the next one.
    Page(&'static str, String),
    /// The query and the body of the request.
    Echo,
    /// `1`, after a pause in which other requests can arrive.
    Slow,
    Never,
}

pub fn plain(content: impl Into<Bytes>) -> Reply {
    Reply::Plain(content.into())
}

#[derive(Default)]
struct Site {
    /// By path. Each request takes one, and the last one stays.
    replies: HashMap<String, Vec<Reply>>,
    is_registry: bool,
    log: Vec<(Uri, HeaderMap)>,
    pausing: usize,
    most_pausing: usize,
}

pub struct Server {
    pub url: String,
    site: Arc<Mutex<Site>>,
    task: JoinHandle<io::Result<()>>,
}

impl Server {
    pub async fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        Ok(Self::serve(format!("http://{}", listener.local_addr()?), listener))
    }

    /// It answers for a path without replies as Confluent's schema registry does.
    pub async fn start_registry() -> anyhow::Result<Self> {
        let server = Self::start().await?;
        server.site.lock().unwrap().is_registry = true;
        Ok(server)
    }

    /// Its authority's certificate is `ca.crt` in `dir`.
    pub async fn start_tls(dir: &Path) -> anyhow::Result<Self> {
        let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2";
        for subject in [
            "-subj /CN=authority -keyout ca.key -out ca.crt",
            "-subj /CN=server -keyout server.key -out server.crt -CA ca.crt -CAkey ca.key \
             -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE",
        ] {
            let mut openssl = Command::new("openssl");
            let output = openssl.current_dir(dir).args(request.split(' ')).args(subject.split(' ')).output()?;
            ensure!(output.status.success(), "{output:?}");
        }
        let chain = vec![CertificateDer::from_pem_file(dir.join("server.crt"))?];
        let config = ServerConfig::builder_with_provider(Arc::new(ancho_core::tls::crypto_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::from_pem_file(dir.join("server.key"))?)?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("https://{}", listener.local_addr()?);
        Ok(Self::serve(url, Tls(listener, TlsAcceptor::from(Arc::new(config)))))
    }

    fn serve(url: String, listener: impl Listener<Addr = SocketAddr>) -> Self {
        let site = Arc::<Mutex<Site>>::default();
        let router: Router = Router::new().fallback(answer).with_state(Arc::clone(&site));
        let task = tokio::spawn(axum::serve(listener, router).into_future());
        Self { url, site, task }
    }

    pub fn set(&self, path: &str, replies: &[Reply]) {
        self.site.lock().unwrap().replies.insert(path.to_owned(), replies.to_vec());
    }

    /// The headers of each request for a path.
    pub fn requests(&self, path: &str) -> Vec<HeaderMap> {
        let site = self.site.lock().unwrap();
        site.log.iter().filter(|(uri, _)| uri.path() == path).map(|(_, headers)| headers.clone()).collect()
    }

    /// The most slow requests that were unanswered at one time.
    pub fn most_at_once(&self) -> usize {
        self.site.lock().unwrap().most_pausing
    }

    pub fn total(&self) -> usize {
        self.site.lock().unwrap().log.len()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn answer(State(site): State<Arc<Mutex<Site>>>, uri: Uri, headers: HeaderMap, body: String) -> Response {
    let reply = {
        let mut site = site.lock().unwrap();
        site.log.push((uri.clone(), headers.clone()));
        let is_registry = site.is_registry;
        match site.replies.get_mut(uri.path()) {
            Some(replies) if replies.len() > 1 => replies.remove(0),
            Some(replies) => replies[0].clone(),
            None if is_registry => Reply::Missing(if uri.path().starts_with("/subjects/") { 40401 } else { 40403 }),
            None => Reply::Status(404),
        }
    };
    let range = headers.get("range").and_then(|range| {
        let (first, last) = range.to_str().ok()?.strip_prefix("bytes=")?.split_once('-')?;
        Some((first.parse::<usize>().ok()?, last.parse::<usize>().ok()?))
    });
    let response = Response::builder();
    let response = match (reply, range) {
        (Reply::Plain(content), _) => response.body(Body::from_stream(stream::iter([Ok::<_, io::Error>(content)]))),
        (Reply::Tagged(content, tag), None) => response.header("etag", tag).body(Body::from(content)),
        (Reply::Tagged(content, tag), Some((first, last))) => {
            let last = last.min(content.len() - 1);
            let response = response.header("content-range", format!("bytes {first}-{last}/{}", content.len()));
            response.status(206).header("etag", tag).body(Body::from(content.slice(first..=last)))
        }
        (Reply::Status(status), _) => response.status(status).body(Body::empty()),
        (Reply::Missing(code), _) => response.status(404).body(Body::from(format!(r#"{{"error_code":{code}}}"#))),
        (Reply::Redirect(to), _) => response.status(307).header("location", to).body(Body::empty()),
        (Reply::Page(content, next), _) => {
            response.header("link", format!("<{next}>; rel=\"next\"")).body(Body::from(content))
        }
        (Reply::Echo, _) => response.body(Body::from(format!("{} {body}", uri.query().unwrap_or_default()))),
        (Reply::Slow, _) => {
            pause(&site).await;
            response.body(Body::from("1"))
        }
        (Reply::Never, _) => return std::future::pending().await,
    };
    response.unwrap()
}

async fn pause(site: &Mutex<Site>) {
    {
        let mut site = site.lock().unwrap();
        site.pausing += 1;
        site.most_pausing = site.most_pausing.max(site.pausing);
    }
    tokio::time::sleep(Duration::from_millis(200)).await;
    site.lock().unwrap().pausing -= 1;
}

struct Tls(TcpListener, TlsAcceptor);

impl Listener for Tls {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        loop {
            let (socket, address) = TcpListener::accept(&self.0).await.unwrap();
            if let Ok(stream) = self.1.accept(socket).await {
                return (stream, address);
            }
        }
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        TcpListener::local_addr(&self.0)
    }
}
