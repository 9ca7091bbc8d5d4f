//! Links that can be cut and slowed down without any rights: nodes advertise relays in this process instead of their own ports.
//! A relay learns from `/proc` which node has connected, and holds back what may not pass.
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::{Ipv4Addr, SocketAddr},
    sync::{Mutex, PoisonError},
    time::Duration,
};

use anyhow::anyhow;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};

/// See the module. They end when it is dropped.
#[derive(Debug, Default)]
pub struct Relays {
    pub(super) rules: watch::Sender<Rules>,
    tasks: Mutex<JoinSet<()>>,
    separate_hosts: bool,
}

#[derive(Debug, Default)]
pub(super) struct Rules {
    /// The process on each host.
    pub(super) processes: BTreeMap<usize, u32>,
    /// From which host to which nothing passes.
    pub(super) cut: BTreeSet<(usize, usize)>,
    /// Kilobits a second that a host sends in each connection.
    pub(super) slow: BTreeMap<usize, u32>,
    /// How long the answers of a host are held back. Its own calls are not delayed.
    delayed: BTreeMap<usize, Duration>,
    /// From which host to which all connections are closed.
    broken: BTreeSet<(usize, usize)>,
    /// The newest relay of each host.
    addresses: BTreeMap<usize, SocketAddr>,
    /// The bytes that have passed to each host.
    received: Mutex<BTreeMap<usize, usize>>,
}

impl Relays {
    /// Each host gets a loopback address of its own, so that nodes take each other for remote.
    #[must_use]
    pub fn on_separate_hosts() -> Self {
        Self { separate_hosts: true, ..Self::default() }
    }

    /// The bytes that all hosts have sent each other.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.rules.borrow().received.lock().unwrap_or_else(PoisonError::into_inner).values().sum()
    }

    /// Where other hosts reach a host.
    #[must_use]
    pub fn address(&self, host: usize) -> Option<SocketAddr> {
        self.rules.borrow().addresses.get(&host).copied()
    }

    /// The bytes that other hosts have sent to a host so far.
    #[must_use]
    pub fn received(&self, host: usize) -> usize {
        self.rules.borrow().received.lock().unwrap_or_else(PoisonError::into_inner).get(&host).copied().unwrap_or(0)
    }

    /// From now on a host answers late by this time; zero ends that.
    pub fn delay_answers(&self, host: usize, delay: Duration) {
        self.rules.send_modify(|rules| rules.delayed.extend([(host, delay)]));
    }

    /// From now on the connections that one host opens to another are closed at once.
    pub fn break_calls(&self, from: usize, to: usize) {
        self.rules.send_modify(|rules| rules.broken.extend([(from, to)]));
    }

    /// Turns every cut around in one step: what was held back passes, and nothing does the other way.
    pub fn reverse_cuts(&self) {
        self.rules.send_modify(|rules| rules.cut = rules.cut.iter().map(|(from, to)| (*to, *from)).collect());
    }

    /// Opens a relay to a port of a host, and answers where it is.
    pub(super) fn open(&self, host: usize, port: u16) -> anyhow::Result<SocketAddr> {
        let last = if self.separate_hosts { u8::try_from(host + 1)? } else { 1 };
        let listener = std::net::TcpListener::bind((Ipv4Addr::new(127, 0, 0, last), 0))?;
        listener.set_nonblocking(true)?;
        let (address, listener, rules) =
            (listener.local_addr()?, TcpListener::from_std(listener)?, self.rules.subscribe());
        self.tasks.lock().map_err(|e| anyhow!("{e}"))?.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(relay(client, (host, port), rules.clone()));
            }
        });
        self.rules.send_modify(|rules| rules.addresses.extend([(host, address)]));
        Ok(address)
    }
}

async fn relay(mut client: TcpStream, (host, port): (usize, u16), rules: watch::Receiver<Rules>) -> anyhow::Result<()> {
    let mut server = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    let ports = (client.peer_addr()?.port(), client.local_addr()?.port());
    let caller = caller(ports, &rules.borrow().processes).ok_or_else(|| anyhow!("whoever has connected is gone"))?;
    client.set_nodelay(true).and(server.set_nodelay(true))?;
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    let calls = pass(from_client, to_server, (caller, host), false, rules.clone());
    let answers = pass(from_server, to_client, (host, caller), true, rules.clone());
    tokio::select! {
        biased;
        broken = until_broken((caller, host), rules) => broken,
        passed = futures::future::try_join(calls, answers) => passed.map(drop),
    }
}

async fn until_broken(way: (usize, usize), mut rules: watch::Receiver<Rules>) -> anyhow::Result<()> {
    rules.wait_for(|rules| rules.broken.contains(&way)).await?;
    Ok(())
}

async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    way: (usize, usize),
    answers: bool,
    mut rules: watch::Receiver<Rules>,
) -> anyhow::Result<()> {
    let mut buffer = vec![0; 16 << 10];
    loop {
        let length = from.read(&mut buffer).await?;
        let rate = rules.wait_for(|rules| !rules.cut.contains(&way)).await?.slow.get(&way.0).copied();
        if length == 0 {
            return Ok(to.shutdown().await?);
        }
        if let Some(kilobits) = rate {
            tokio::time::sleep(Duration::from_millis(8 * length as u64) / kilobits).await;
        }
        let delay = rules.borrow().delayed.get(&way.0).copied();
        if let Some(delay) = delay.filter(|delay| answers && !delay.is_zero()) {
            tokio::time::sleep(delay).await;
        }
        *rules.borrow().received.lock().unwrap_or_else(PoisonError::into_inner).entry(way.1).or_default() += length;
        to.write_all(&buffer[..length]).await?;
    }
}

/// The host whose process has the connection from one local port to another.
fn caller((from, to): (u16, u16), processes: &BTreeMap<usize, u32>) -> Option<usize> {
    let sockets = fs::read_to_string("/proc/net/tcp").ok()?;
    let (from, to) = (format!(":{from:04X} "), format!("00007F:{to:04X} "));
    let has_ends = |line: &&str| line.split_once(&from).is_some_and(|(_, remote)| remote.contains(&to));
    let socket = format!("socket:[{}]", sockets.lines().find(has_ends)?.split_whitespace().nth(9)?);
    let has_it = |pid: u32| {
        let mut open = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        open.any(|entry| fs::read_link(entry.path()).is_ok_and(|target| target.as_os_str() == socket.as_str()))
    };
    processes.iter().find(|(_, pid)| has_it(**pid)).map(|(host, _)| *host)
}
