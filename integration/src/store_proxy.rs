//! A proxy in front of an S3 server that makes it fail in chosen ways. It speaks as much HTTP as the clients of these tests do: one
//! request per connection, bodies with a length.
use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, bail};

use std::sync::{
    Mutex, MutexGuard, PoisonError,
    atomic::{AtomicUsize, Ordering},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy},
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};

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
    puts: AtomicUsize,
    /// Requests that the present fault has counted.
    counted: AtomicUsize,
    held: Mutex<HeldWrites>,
    server: String,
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
        let listener = TcpListener::bind((own, 0)).await.context("listen")?;
        let address = listener.local_addr()?;
        let shared = Arc::new(Shared {
            fault: Mutex::new(Fault::None),
            lost: AtomicUsize::new(0),
            puts: AtomicUsize::new(0),
            counted: AtomicUsize::new(0),
            held: Mutex::default(),
            server: server.to_owned(),
        });
        let serve = Arc::clone(&shared);
        let serving = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let shared = Arc::clone(&serve);
                // A client that goes away, or is sent away, is what this is for.
                tokio::spawn(async move { drop(shared.handle(client).await) });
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

    /// Objects that were written, or tried to be, so far.
    #[must_use]
    pub fn writes(&self) -> usize {
        self.shared.puts.load(Ordering::SeqCst)
    }

    /// From now on, writes whose keys have this part wait until they are released.
    #[doc(hidden)]
    pub fn hold_writes(&self, part: &'static str) {
        self.shared.held().part = Some(part);
    }

    /// How many such writes have come.
    #[doc(hidden)]
    #[must_use]
    pub fn held_writes(&self) -> usize {
        self.shared.held().arrived
    }

    /// Lets the first `count` of them go on, also those that are yet to come.
    #[doc(hidden)]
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

    /// The number of a write that is to wait, counted from 1.
    fn hold(&self, head: &str) -> Option<usize> {
        let (line, mut held) = (head.lines().next()?, self.held());
        held.part.is_some_and(|part| line.starts_with("PUT ") && line.contains(part)).then(|| {
            held.arrived += 1;
            held.arrived
        })
    }

    async fn handle(&self, mut client: TcpStream) -> anyhow::Result<()> {
        let (head, rest) = read_head(&mut client).await?;
        // The XML interface of Google Cloud Storage is that of S3 with generations in the place of tags.
        let head = head
            .replace("x-goog-if-generation-match: 0\r\n", "if-none-match: *\r\n")
            .replace("x-goog-if-generation-match:", "if-match:");
        let lower = head.to_ascii_lowercase();
        let is_write = head.starts_with("PUT ");
        let conditional = is_write && (lower.contains("\r\nif-match:") || lower.contains("\r\nif-none-match:"));
        let is_conditional_read = head.starts_with("GET ") && lower.contains("\r\nif-match:");
        if is_write {
            self.puts.fetch_add(1, Ordering::SeqCst);
        }
        let length = header(&lower, "content-length").map_or(Ok(0), str::parse::<usize>)?;
        let mut body = rest;
        (&mut client).take(length.saturating_sub(body.len()) as u64).read_to_end(&mut body).await?;
        if let Some(number) = self.hold(&head) {
            while self.held().released < number {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        let (fault, count) = (self.fault(), || self.counted.fetch_add(1, Ordering::SeqCst));
        match fault {
            Fault::Down => return Ok(()),
            Fault::Slow(time) => tokio::time::sleep(time).await,
            Fault::RefusesConditions if conditional => return say(client, 501).await,
            Fault::Answers(status) => return say(client, status).await,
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
        // One request per connection: the server ends it, and thereby the answer.
        let (line, headers) = head.split_once("\r\n").context("a request line")?;
        let dropped = ["connection:", "authorization: bearer"];
        let kept = headers
            .split("\r\n")
            .filter(|header| !dropped.iter().any(|start| header.to_ascii_lowercase().starts_with(start)));
        let kept: Vec<&str> = kept.collect();
        let forwarded = format!("{line}\r\nConnection: close\r\n{}", kept.join("\r\n"));
        server.write_all(forwarded.as_bytes()).await?;
        server.write_all(&body).await?;
        if body.len() < length {
            return Ok(());
        }
        let (answer, rest) = read_head(&mut server).await?;
        let refused = conditional && ["HTTP/1.1 412", "HTTP/1.1 409"].iter().any(|start| answer.starts_with(start));
        match fault {
            Fault::LosesAnswers(most) if conditional && !refused && self.lost.load(Ordering::SeqCst) < most => {
                self.lost.fetch_add(1, Ordering::SeqCst);
                return Ok(());
            }
            Fault::IgnoresConditions if refused => return say(client, 200).await,
            Fault::RefusesWith(status) if refused => return say(client, status).await,
            _ => {}
        }
        let lines = answer.split_inclusive("\r\n").map(|line| match line.to_ascii_lowercase().strip_prefix("etag:") {
            Some(_) if fault == Fault::HidesVersions && !is_write => String::new(),
            Some(tag) => format!("{line}x-goog-generation:{tag}"),
            None => line.to_owned(),
        });
        client.write_all(&[lines.collect::<String>().into_bytes(), rest].concat()).await?;
        copy(&mut server, &mut client).await?;
        Ok(client.shutdown().await?)
    }
}

/// Answers in the server's place.
async fn say(mut client: TcpStream, status: u16) -> anyhow::Result<()> {
    let answer = format!("HTTP/1.1 {status} Fault\r\nETag: \"lie\"\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
    Ok(client.write_all(answer.as_bytes()).await?)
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
