//! Changes how nodes are started next: binaries, flags and addresses, and further schedulers.
use std::path::Path;

use anyhow::ensure;

use super::{Node, Processes, SchedulerNode, SchedulerPorts, binary};
use crate::{cluster::network::Network, ports::free_port};

impl Node {
    fn set_binary(&mut self, binary: &Path) {
        match &self.host {
            // The last word of `ip netns exec NAME PROGRAM`.
            Some((network, _)) if matches!(**network, Network::Namespaces(_)) => {
                self.arguments[3] = binary.display().to_string();
            }
            _ => binary.clone_into(&mut self.binary),
        }
    }

    fn flag(&self, name: &str) -> Option<&String> {
        self.arguments.iter().skip_while(|word| *word != name).nth(1)
    }

    fn set_flag(&mut self, name: &str, value: Option<&str>) {
        while let Some(at) = self.arguments.iter().position(|word| word == name) {
            self.arguments.remove(at);
            if self.arguments.get(at).is_some_and(|word| !word.starts_with("--")) {
                self.arguments.remove(at);
            }
        }
        if let Some(value) = value {
            self.arguments.push(name.to_owned());
            self.arguments.extend((!value.is_empty()).then(|| value.to_owned()));
        }
    }
}

impl Processes {
    /// Sets the binary of a scheduler (from 0) from its next start on.
    pub fn set_scheduler_binary(&mut self, scheduler: usize, binary: &Path) {
        self.schedulers[scheduler].node.set_binary(binary);
    }

    /// Sets the binary of an executor (from 0) from its next start on.
    pub fn set_executor_binary(&mut self, executor: usize, binary: &Path) {
        self.executors[executor].set_binary(binary);
    }

    /// The data directory of a scheduler (from 0).
    #[must_use]
    pub fn scheduler_dir(&self, scheduler: usize) -> &Path {
        &self.schedulers[scheduler].node.data_dir
    }

    /// The URL at which other nodes reach a scheduler (from 0).
    #[must_use]
    pub fn scheduler_url(&self, scheduler: usize) -> String {
        let SchedulerNode { node, ports } = &self.schedulers[scheduler];
        node.flag("--advertise-url").cloned().unwrap_or_else(|| format!("http://{}:{}", node.address, ports.internal))
    }

    /// Replaces or adds a flag such as `--peers` from the scheduler's next start on. `Some("")` sets a switch, `None`
    /// removes the flag.
    pub fn set_scheduler_flag(&mut self, scheduler: usize, name: &str, value: Option<&str>) {
        self.schedulers[scheduler].node.set_flag(name, value);
    }

    /// Starts another executor, without waiting for it.
    pub fn add_executor(&mut self) -> anyhow::Result<()> {
        self.add_executor_with("")
    }

    /// Starts another executor with more flags, without waiting for it.
    pub fn add_executor_with(&mut self, flags: &str) -> anyhow::Result<()> {
        let (builder, index) = (&self.builder, self.executors.len());
        let binary = builder.binary.clone().map_or_else(binary, Ok)?;
        let node = self.node(&binary, &format!("executor-{}", index + 1), &builder.environment);
        let internal: Vec<String> = (0..self.schedulers.len()).map(|scheduler| self.scheduler_url(scheduler)).collect();
        let (host, port, metrics_port) = (builder.options.schedulers + index, free_port()?, free_port()?);
        let mut arguments = builder.executor_arguments(port, metrics_port, &internal, &node.data_dir);
        arguments.extend(["--advertise-url".to_owned(), builder.advertise(host, port)?]);
        arguments.extend(flags.split_whitespace().map(str::to_owned));
        self.executors.push(builder.hosted(host, Node { arguments, metrics_port, ..node }));
        self.executors[index].spawn()
    }

    /// Prepares a scheduler with a new directory, new ports, the next node ID and no `--peers`, and returns its number
    /// (from 0). It is not started. On a network of relays, others reach it directly.
    ///
    /// # Errors
    /// No port is free, or the cluster runs in network namespaces.
    pub fn add_scheduler(&mut self) -> anyhow::Result<usize> {
        let mut builder = self.builder.clone();
        let network = builder.network.take();
        ensure!(!matches!(network.as_deref(), Some(Network::Namespaces(_))), "namespaces have a fixed set of hosts");
        let (index, ports) = (self.schedulers.len(), SchedulerPorts::take()?);
        let mut internal: Vec<String> = (0..index).map(|other| self.scheduler_url(other)).collect();
        internal.push(builder.advertise(index, ports.internal)?);
        let node = self.node(&binary()?, &format!("scheduler-{}", index + 1), &builder.environment);
        let arguments = builder.scheduler_arguments(index, &ports, &internal, &node.data_dir);
        let mut node = builder.hosted(index, Node { arguments, metrics_port: ports.metrics, ..node });
        node.set_flag("--peers", None);
        self.schedulers.push(SchedulerNode { node, ports });
        Ok(index)
    }

    /// Gives a scheduler (from 0) another internal port and advertised URL from its next start on. `--peers` stays as it is.
    ///
    /// # Errors
    /// No port is free.
    pub fn move_scheduler(&mut self, scheduler: usize) -> anyhow::Result<()> {
        let SchedulerNode { node, ports } = &mut self.schedulers[scheduler];
        ports.internal = free_port()?;
        let url = match &node.host {
            Some((_, host)) => self.builder.advertise(*host, ports.internal)?,
            None => format!("http://{}:{}", node.address, ports.internal),
        };
        node.set_flag("--internal-port", Some(&ports.internal.to_string()));
        node.set_flag("--advertise-url", Some(&url));
        Ok(())
    }
}
