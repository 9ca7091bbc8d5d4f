//! A proxy in front of an S3 server that makes it slow, or fail in chosen ways, and counts its traffic. It speaks as much HTTP as
//! `object_store` does: request bodies have a length.
use std::{
    net::{Ipv4Addr, SocketAddr},
    ops::Sub,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, bail};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};

use super::link::{Lane, Link, PIECE};

/// Longest head of a request.
const MAX_HEAD: usize = 64 << 10;

/// How the store behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// As it should.
    None,
    /// It hangs up.
    Down,
    /// Each request takes so much longer.
    Slow(Duration),
    /// It knows no conditional writes, and says so.
    RefusesConditions,
    /// It says that conditional writes were made whose condition did not hold.
    IgnoresConditions,
    /// It makes conditional writes and hangs up before it says so, until so many answers are lost.
    LosesAnswers(usize),
    /// It answers everything with this status.
    Answers(u16),
    /// It answers everything with 404 and this body.
    NotFound(&'static str),
    /// It takes only this session token in lower case, which it keeps from a server that checks no signatures.
    WantsToken(&'static str),
    /// It answers every second conditional write with this status, without making it.
    Stumbles(u16),
    /// It says with this status that a condition does not hold.
    RefusesWith(u16),
    /// It takes so many writes, and then forbids them.
    ForbidsWritesAfter(usize),
    /// It hangs up in the middle of each write.
    HalvesUploads,
    /// It tells no versions of objects.
    HidesVersions,
    /// It answers so many conditional reads. Later ones wait until another fault is set.
    HoldsReadsAfter(usize),
}

impl Fault {
    /// As a reverse proxy answers while the store behind it restarts.
    pub const NO_ROUTE: Self = Self::NotFound("404 page not found\n");
    /// As a store that has lost its objects.
    pub const NO_SUCH_KEY: Self = Self::NotFound("<Error><Code>NoSuchKey</Code></Error>");
}

/// The proxy. Ends when dropped.
#[derive(Debug)]
pub struct StoreProxy {
    address: SocketAddr,
    shared: Arc<Shared>,
    serving: JoinHandle<()>,
}

#[derive(Debug)]
struct Shared {
    fault: Mutex<Fault>,
    lost: AtomicUsize,
    /// Requests that the present fault has counted.
    counted: AtomicUsize,
    held: Mutex<HeldWrites>,
    server: String,
    traffic: Mutex<Traffic>,
    network: Option<Network>,
}

#[derive(Debug)]
struct Network {
    latency: Duration,
    up: Lane,
    down: Lane,
}

/// Requests by how stores bill them, and the bytes of their bodies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// `PUT`, and the `POST` that begins or ends an upload in parts.
    pub writes: u64,
    /// `GET` and `HEAD` of objects.
    pub reads: u64,
    /// Pages of listings.
    pub lists: u64,
    /// Of one object, or of a batch.
    pub deletes: u64,
    pub uploaded: u64,
    pub downloaded: u64,
}

impl Traffic {
    fn count(&mut self, head: &str, bytes: usize) {
        let mut words = head.split(' ');
        let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        let has = |pair: &str| target.split(['?', '&']).skip(1).any(|found| found == pair);
        *match method {
            "GET" if has("list-type=2") => &mut self.lists,
            "GET" | "HEAD" => &mut self.reads,
            "POST" if has("delete") => &mut self.deletes,
            "DELETE" => &mut self.deletes,
            _ => &mut self.writes,
        } += 1;
        self.uploaded += bytes as u64;
    }
}

impl Sub for Traffic {
    type Output = Self;

    fn sub(self, before: Self) -> Self {
        Self {
            writes: self.writes - before.writes,
            reads: self.reads - before.reads,
            lists: self.lists - before.lists,
            deletes: self.deletes - before.deletes,
            uploaded: self.uploaded - before.uploaded,
            downloaded: self.downloaded - before.downloaded,
        }
    }
}

/// What becomes of a client's connection after a request.
#[derive(PartialEq)]
enum Connection {
    Open,
    Closed,
}

/// Writes that wait, numbered as they came.
#[derive(Debug, Default)]
struct HeldWrites {
    /// A part of their keys.
    part: Option<&'static str>,
    arrived: usize,
    released: usize,
}

impl StoreProxy {
    /// In front of a server at `host:port`.
    ///
    /// # Errors
    /// No port is free.
    pub async fn start(server: &str) -> anyhow::Result<Self> {
        Self::start_at(Ipv4Addr::LOCALHOST, server).await
    }

    /// The same for clients that reach this process at another address.
    ///
    /// # Errors
    /// No port is free there.
    pub async fn start_at(own: Ipv4Addr, server: &str) -> anyhow::Result<Self> {
        Self::listen(own, server, None).await
    }

    /// With a slow network before the server. Its clients keep their connections, as they do with a real store.
    ///
    /// # Errors
    /// No port is free.
    pub async fn behind(link: Link, server: &str) -> anyhow::Result<Self> {
        let network = Network { latency: link.latency, up: Lane::new(link), down: Lane::new(link) };
        Self::listen(Ipv4Addr::LOCALHOST, server, Some(network)).await
    }

    async fn listen(own: Ipv4Addr, server: &str, network: Option<Network>) -> anyhow::Result<Self> {
        let listener = TcpListener::bind((own, 0)).await.context("listen")?;
        let address = listener.local_addr()?;
        let shared = Arc::new(Shared {
            fault: Mutex::new(Fault::None),
            lost: AtomicUsize::new(0),
            counted: AtomicUsize::new(0),
            held: Mutex::default(),
            server: server.to_owned(),
            traffic: Mutex::default(),
            network,
        });
        let serve = Arc::clone(&shared);
        let serving = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let shared = Arc::clone(&serve);
                // A client that goes away, or is sent away, is what this is for.
                tokio::spawn(async move { drop(shared.serve(client).await) });
            }
        });
        Ok(Self { address, shared, serving })
    }

    /// Where clients find it.
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// How the store behaves from now on.
    pub fn set(&self, fault: Fault) {
        self.shared.lost.store(0, Ordering::SeqCst);
        self.shared.counted.store(0, Ordering::SeqCst);
        *self.shared.fault.lock().unwrap_or_else(PoisonError::into_inner) = fault;
    }

    /// Answers that were lost since the fault was set.
    #[must_use]
    pub fn lost_answers(&self) -> usize {
        self.shared.lost.load(Ordering::SeqCst)
    }

    /// Requests that the present fault has counted.
    #[must_use]
    pub fn counted(&self) -> usize {
        self.shared.counted.load(Ordering::SeqCst)
    }

    /// Requests that wrote an object or a part of one, or tried to, so far.
    #[must_use]
    pub fn writes(&self) -> usize {
        self.traffic().writes as usize
    }

    /// All that has passed so far.
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        *self.shared.traffic()
    }

    /// From now on, writes whose keys have this part wait until they are released.
    pub fn hold_writes(&self, part: &'static str) {
        self.shared.held().part = Some(part);
    }

    /// How many such writes have come.
    #[must_use]
    pub fn held_writes(&self) -> usize {
        self.shared.held().arrived
    }

    /// Lets the first `count` of them go on, also those that are yet to come.
    pub fn release_writes(&self, count: usize) {
        self.shared.held().released = count;
    }
}

impl Drop for StoreProxy {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl Shared {
    fn fault(&self) -> Fault {
        *self.fault.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn held(&self) -> MutexGuard<'_, HeldWrites> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.traffic.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of a write that is to wait, counted from 1.
    fn hold(&self, head: &str) -> Option<usize> {
        let (line, mut held) = (head.lines().next()?, self.held());
        held.part.is_some_and(|part| line.starts_with("PUT ") && line.contains(part)).then(|| {
            held.arrived += 1;
            held.arrived
        })
    }

    async fn serve(&self, mut client: TcpStream) -> anyhow::Result<()> {
        client.set_nodelay(true)?;
        while self.handle(&mut client).await? == Connection::Open {}
        Ok(())
    }

    async fn handle(&self, client: &mut TcpStream) -> anyhow::Result<Connection> {
        let (head, rest) = read_head(client).await?;
        // The XML interface of Google Cloud Storage is that of S3 with generations in the place of tags.
        let head = head
            .replace("x-goog-if-generation-match: 0\r\n", "if-none-match: *\r\n")
            .replace("x-goog-if-generation-match:", "if-match:");
        let lower = head.to_ascii_lowercase();
        let is_write = head.starts_with("PUT ");
        let conditional = is_write && (lower.contains("\r\nif-match:") || lower.contains("\r\nif-none-match:"));
        let is_conditional_read = head.starts_with("GET ") && lower.contains("\r\nif-match:");
        let length = header(&lower, "content-length").map_or(Ok(0), str::parse::<usize>)?;
        let mut body = rest;
        (&mut *client).take(length.saturating_sub(body.len()) as u64).read_to_end(&mut body).await?;
        self.traffic().count(&head, body.len());
        if let Some(network) = &self.network {
            network.up.pass(body.len()).await;
            tokio::time::sleep(network.latency).await;
        }
        if let Some(number) = self.hold(&head) {
            while self.held().released < number {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        let (fault, count) = (self.fault(), || self.counted.fetch_add(1, Ordering::SeqCst));
        match fault {
            Fault::Down => return Ok(Connection::Closed),
            Fault::Slow(time) => tokio::time::sleep(time).await,
            Fault::RefusesConditions if conditional => return say(client, 501).await,
            Fault::Answers(status) => return say(client, status).await,
            Fault::NotFound(_) if head.starts_with("HEAD ") => return say(client, 404).await,
            Fault::NotFound(text) => return say_why(client, 404, text).await,
            Fault::WantsToken(token) if header(&lower, "x-amz-security-token") != Some(token) => {
                return say_why(client, 400, "<Error><Code>ExpiredToken</Code></Error>").await;
            }
            Fault::Stumbles(status) if conditional && count() % 2 == 0 => return say(client, status).await,
            Fault::ForbidsWritesAfter(writes) if is_write && count() >= writes => return say(client, 403).await,
            Fault::HalvesUploads => body.truncate(length / 2),
            Fault::HoldsReadsAfter(reads) if is_conditional_read && count() >= reads => {
                while self.fault() == fault {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
            _ => {}
        }
        let mut server = TcpStream::connect(&self.server).await?;
        server.set_nodelay(true)?;
        // One request per connection: the server ends it, and thereby the answer.
        let (line, headers) = head.split_once("\r\n").context("a request line")?;
        let dropped: &[&str] = match fault {
            Fault::WantsToken(_) => &["connection:", "authorization:", "x-amz-security-token:"],
            _ => &["connection:", "authorization: bearer"],
        };
        let kept = headers
            .split("\r\n")
            .filter(|header| !dropped.iter().any(|start| header.to_ascii_lowercase().starts_with(start)));
        let kept: Vec<&str> = kept.collect();
        let forwarded = format!("{line}\r\nConnection: close\r\n{}", kept.join("\r\n"));
        server.write_all(forwarded.as_bytes()).await?;
        server.write_all(&body).await?;
        if body.len() < length {
            return Ok(Connection::Closed);
        }
        let (answer, rest) = read_head(&mut server).await?;
        let refused = conditional && ["HTTP/1.1 412", "HTTP/1.1 409"].iter().any(|start| answer.starts_with(start));
        match fault {
            Fault::LosesAnswers(most) if conditional && !refused && self.lost.load(Ordering::SeqCst) < most => {
                self.lost.fetch_add(1, Ordering::SeqCst);
                return Ok(Connection::Closed);
            }
            Fault::IgnoresConditions if refused => return say(client, 200).await,
            Fault::RefusesWith(status) if refused => return say(client, status).await,
            _ => {}
        }
        let stays_open = self.network.is_some() && tells_its_end(&answer);
        let is_passed_on = |line: &&str| !(stays_open && line.to_ascii_lowercase().starts_with("connection:"));
        let lines = answer.split_inclusive("\r\n").filter(is_passed_on);
        let lines = lines.map(|line| match line.to_ascii_lowercase().strip_prefix("etag:") {
            Some(_) if fault == Fault::HidesVersions && !is_write => String::new(),
            Some(tag) => format!("{line}x-goog-generation:{tag}"),
            None => line.to_owned(),
        });
        client.write_all(lines.collect::<String>().as_bytes()).await?;
        self.pass_on(rest, &mut server, client).await?;
        if stays_open {
            return Ok(Connection::Open);
        }
        client.shutdown().await?;
        Ok(Connection::Closed)
    }

    /// Streams the body of an answer, of which `piece` was read already.
    async fn pass_on(&self, mut piece: Vec<u8>, server: &mut TcpStream, client: &mut TcpStream) -> anyhow::Result<()> {
        loop {
            if let Some(network) = &self.network {
                network.down.pass(piece.len()).await;
            }
            self.traffic().downloaded += piece.len() as u64;
            client.write_all(&piece).await?;
            piece.clear();
            piece.reserve_exact(PIECE);
            if server.read_buf(&mut piece).await? == 0 {
                return Ok(());
            }
        }
    }
}

/// Whether a client finds the end of an answer without the end of its connection.
fn tells_its_end(answer: &str) -> bool {
    let lower = answer.to_ascii_lowercase();
    header(&lower, "content-length").is_some() || header(&lower, "transfer-encoding") == Some("chunked")
}

/// Answers in the server's place.
async fn say(client: &mut TcpStream, status: u16) -> anyhow::Result<Connection> {
    say_why(client, status, "").await
}

/// The same with a body.
async fn say_why(client: &mut TcpStream, status: u16, body: &str) -> anyhow::Result<Connection> {
    let headers = format!("ETag: \"lie\"\r\nContent-Length: {}\r\nConnection: close", body.len());
    let answer = format!("HTTP/1.1 {status} Fault\r\n{headers}\r\n\r\n{body}");
    client.write_all(answer.as_bytes()).await?;
    Ok(Connection::Closed)
}

/// Head of a request or an answer, and what came behind it already.
async fn read_head(client: &mut TcpStream) -> anyhow::Result<(String, Vec<u8>)> {
    let mut read = Vec::new();
    loop {
        if let Some(end) = read.windows(4).position(|four| four == b"\r\n\r\n") {
            let rest = read.split_off(end + 4);
            return Ok((String::from_utf8(read)?, rest));
        }
        let mut part = [0; 8192];
        let length = client.read(&mut part).await?;
        if length == 0 || read.len() > MAX_HEAD {
            bail!("no request");
        }
        read.extend_from_slice(&part[..length]);
    }
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.split("\r\n").find_map(|line| line.strip_prefix(name)?.strip_prefix(':').map(str::trim))
}
