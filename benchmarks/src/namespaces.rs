//! Hosts in network namespaces of their own, on one bridge, whose links can be cut and slowed down. Needs `ip` and `tc`
//! (iproute2), and the right to use them.
use std::{
    net::{Ipv4Addr, TcpListener},
    path::Path,
    process::Command,
};

use anyhow::{Context, ensure};

/// The network with number `n` belongs to whoever listens at this port plus `n`: the system takes that back from a test that dies.
const CLAIM_PORT: u16 = 9400;
/// No interface has this address, so what is sent to it vanishes without an answer.
const NOWHERE: &str = "02:00:00:00:00:01";

/// See the module. Removed when it is dropped.
#[derive(Debug)]
pub struct Namespaces {
    number: u8,
    hosts: usize,
    _claim: TcpListener,
}

impl Namespaces {
    /// Of so many hosts.
    ///
    /// # Errors
    /// The kernel or this user's rights do not allow it.
    pub fn new(hosts: usize) -> anyhow::Result<Self> {
        let claim = |n: u8| Some((n, TcpListener::bind((Ipv4Addr::LOCALHOST, CLAIM_PORT + u16::from(n))).ok()?));
        let (number, _claim) = (0..64).find_map(claim).context("all networks are taken")?;
        let network = Self { number, hosts, _claim };
        network.remove();
        let bridge = network.bridge();
        ip(&format!("link add {bridge} up type bridge"))?;
        ip(&format!("address add {}/24 dev {bridge}", network.outside()))?;
        for host in 0..hosts {
            let name = network.name(host);
            ip(&format!("netns add {name}"))?;
            ip(&format!("link add {name} up master {bridge} type veth peer name eth0 netns {name}"))?;
            ip(&format!("-n {name} address add {}/24 dev eth0", network.address(host)))?;
            ip(&format!("-n {name} link set eth0 up"))?;
            ip(&format!("-n {name} link set lo up"))?;
        }
        Ok(network)
    }

    /// The address of a host, from the range that is set aside for tests (RFC 2544).
    #[must_use]
    pub fn address(&self, host: usize) -> Ipv4Addr {
        Ipv4Addr::new(198, 18, self.number, u8::try_from(host + 1).unwrap_or(u8::MAX))
    }

    /// Where the hosts reach the test itself.
    #[must_use]
    pub fn outside(&self) -> Ipv4Addr {
        Ipv4Addr::new(198, 18, self.number, 254)
    }

    /// From now on what one host sends to another is lost; the way back stays open.
    ///
    /// # Errors
    /// Of `ip`.
    pub fn cut(&self, from: usize, to: usize) -> anyhow::Result<()> {
        ip(&format!(
            "-n {} neighbour replace {} lladdr {NOWHERE} nud permanent dev eth0",
            self.name(from),
            self.address(to)
        ))
    }

    /// From now on a host sends no more than so many kilobits a second.
    ///
    /// # Errors
    /// Of `tc`.
    pub fn slow_down(&self, host: usize, kilobits: u32) -> anyhow::Result<()> {
        // A bucket smaller than one timer tick of traffic would keep a fast link below its rate.
        let burst = (kilobits / 2000).max(16);
        ip(&format!(
            "netns exec {} tc qdisc replace dev eth0 root tbf rate {kilobits}kbit burst {burst}k latency 1s",
            self.name(host)
        ))
    }

    /// Ends all cuts and delays.
    ///
    /// # Errors
    /// Of `ip`.
    pub fn heal(&self) -> anyhow::Result<()> {
        (0..self.hosts).try_for_each(|host| {
            // Refused where there is no delay.
            let _ = ip(&format!("netns exec {} tc qdisc delete dev eth0 root", self.name(host)));
            ip(&format!("-n {} neighbour flush dev eth0 nud permanent", self.name(host)))
        })
    }

    /// What `ip` is given to become a program on a host.
    pub fn launching(&self, host: usize, program: &Path) -> Vec<String> {
        vec!["netns".to_owned(), "exec".to_owned(), self.name(host), program.display().to_string()]
    }

    fn bridge(&self) -> String {
        format!("ancho{}", self.number)
    }

    fn name(&self, host: usize) -> String {
        format!("ancho{}-{host}", self.number)
    }

    /// As much of it as there is.
    fn remove(&self) {
        for host in 0..self.hosts {
            let _ = ip(&format!("link delete {}", self.name(host)));
            let _ = ip(&format!("netns delete {}", self.name(host)));
        }
        let _ = ip(&format!("link delete {}", self.bridge()));
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        self.remove();
    }
}

fn ip(arguments: &str) -> anyhow::Result<()> {
    let output = Command::new("ip").args(arguments.split(' ')).output().context("run ip, of the package iproute2")?;
    ensure!(output.status.success(), "ip {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
