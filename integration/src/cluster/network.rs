//! The links between the hosts of a cluster, which can be cut and slowed down: [`Namespaces`] where the kernel allows them,
//! otherwise [`Relays`].
use std::net::{Ipv4Addr, SocketAddr};

use super::{namespaces::Namespaces, relays::Relays};

/// See the module.
#[derive(Debug)]
pub enum Network {
    /// The kernel drops and delays packets.
    Namespaces(Namespaces),
    /// This process holds bytes back.
    Relays(Relays),
}

impl Network {
    /// Of so many hosts. `ANCHO_FAULT_RELAYS` in the environment asks for relays in any case.
    #[must_use]
    pub fn new(hosts: usize) -> Self {
        let tried = std::env::var_os("ANCHO_FAULT_RELAYS")
            .is_none()
            .then(|| Namespaces::new(hosts).inspect_err(|why| println!("links go through relays: {why:#}")));
        tried.and_then(Result::ok).map_or_else(|| Self::Relays(Relays::default()), Self::Namespaces)
    }

    /// The address that a host listens on, and at which the test reaches it.
    #[must_use]
    pub fn address(&self, host: usize) -> Ipv4Addr {
        match self {
            Self::Namespaces(spaces) => spaces.address(host),
            Self::Relays(_) => Ipv4Addr::LOCALHOST,
        }
    }

    /// Where the hosts reach the test itself.
    #[must_use]
    pub fn outside(&self) -> Ipv4Addr {
        match self {
            Self::Namespaces(spaces) => spaces.outside(),
            Self::Relays(_) => Ipv4Addr::LOCALHOST,
        }
    }

    /// Where other hosts are to reach a port of one.
    pub(super) fn advertise(&self, host: usize, port: u16) -> anyhow::Result<SocketAddr> {
        match self {
            Self::Namespaces(spaces) => Ok((spaces.address(host), port).into()),
            Self::Relays(relays) => relays.open(host, port),
        }
    }

    /// A process was started on a host.
    pub(super) fn started(&self, host: usize, pid: u32) {
        if let Self::Relays(relays) = self {
            relays.rules.send_modify(|rules| rules.processes.extend([(host, pid)]));
        }
    }

    /// From now on nothing that one host sends reaches another; the way back stays open.
    ///
    /// # Errors
    /// Of `ip`.
    pub fn cut(&self, from: usize, to: usize) -> anyhow::Result<()> {
        match self {
            Self::Namespaces(spaces) => spaces.cut(from, to)?,
            Self::Relays(relays) => relays.rules.send_modify(|rules| rules.cut.extend([(from, to)])),
        }
        Ok(())
    }

    /// From now on a host sends no more than so many kilobits a second.
    ///
    /// # Errors
    /// Of `tc`.
    pub fn slow_down(&self, host: usize, kilobits: u32) -> anyhow::Result<()> {
        match self {
            Self::Namespaces(spaces) => spaces.slow_down(host, kilobits)?,
            Self::Relays(relays) => relays.rules.send_modify(|rules| rules.slow.extend([(host, kilobits)])),
        }
        Ok(())
    }

    /// Ends all cuts and delays.
    ///
    /// # Errors
    /// Of `ip`.
    pub fn heal(&self) -> anyhow::Result<()> {
        match self {
            Self::Namespaces(spaces) => spaces.heal()?,
            Self::Relays(relays) => relays.rules.send_modify(|rules| (rules.cut, rules.slow) = Default::default()),
        }
        Ok(())
    }
}
