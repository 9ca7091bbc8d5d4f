//! The commands of the binary, one module each.
mod admission;
pub mod apply;
mod auth_args;
#[cfg(not(feature = "no-bench"))]
pub mod bench;
mod catalogs;
pub mod cluster;
pub mod completions;
mod connect_args;
pub mod datasets;
pub mod demo;
pub mod down;
pub mod executor;
mod exposure_flags;
mod follow;
pub mod import;
mod otlp_flags;
pub mod partition;
mod postgres_flags;
pub mod refresh;
pub mod scheduler;
mod scrub_flags;
mod server;
pub mod snapshot;
pub mod sql;
pub mod tls;
mod tls_flags;
pub mod up;
pub mod upgrade;
mod version;

use clap::Subcommand;

/// What to do.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a scheduler: joins or forms its group, and serves clients
    Scheduler(scheduler::Args),
    /// Run an executor: holds partitions and serves fragments of queries
    Executor(executor::Args),
    /// See it work: a cluster in this process, TPC-H loaded, 22 queries checked
    Demo(demo::Args),
    /// Start a cluster of processes on this machine, or start it again
    Up(up::Args),
    /// Stop the cluster that `ancho up` started
    Down(down::Args),
    /// Restart the cluster that `ancho up` started on another binary, one node at a time
    Upgrade(upgrade::Args),
    /// Print the release, plan key and supported cluster versions of this binary as JSON
    Version,
    /// Run SQL: interactively, from the command line, a file or a pipe
    Sql(sql::Args),
    /// Load files from this machine into a table
    Import(import::Args),
    /// Bring the datasets of a cluster spec into the cluster
    Apply(apply::Args),
    /// Show the status, last and next refresh, and lag of each dataset
    Datasets(datasets::Args),
    /// Load a dataset from its source now, or have it look for a newer snapshot
    Refresh(refresh::Args),
    /// Look at a cluster
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Look after partitions
    #[command(subcommand)]
    Partition(partition::PartitionCommand),
    /// Publish tables into an object store, and see what is there
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    /// Create the certificates of a cluster
    #[command(subcommand)]
    Tls(tls::TlsCommand),
    /// Measure a cluster
    #[cfg(not(feature = "no-bench"))]
    #[command(subcommand)]
    Bench(bench::BenchCommand),
    /// Measure a cluster (not in this build)
    #[cfg(feature = "no-bench")]
    #[command(disable_help_flag = true)]
    Bench {
        #[arg(allow_hyphen_values = true, trailing_var_arg = true, hide = true)]
        arguments: Vec<String>,
    },
    /// Print the completion script for a shell
    Completions(completions::Args),
    /// Copy all tables of a PostgreSQL, MySQL or MongoDB database, or a Kafka topic, and keep them up to date
    Follow(Box<follow::Args>),
    /// Show the databases that are followed, and the status of their tables
    Catalogs(Box<catalogs::Args>),
}

impl Command {
    /// The log filter where none is given.
    pub(crate) fn default_log(&self) -> &'static str {
        match self {
            // Kafka's client warns of each failed try to connect or to list offsets. The last one is reported as an error anyway.
            Self::Scheduler(_) | Self::Executor(_) => {
                "info,krafka=warn,krafka::network::pool=error,krafka::consumer::offsets::reset=error,\
                 openraft=warn,h2=warn,hyper=warn,tower=warn"
            }
            // Its cluster runs in the same process, and its log lines would run into the progress bars.
            Self::Demo(_) => "error",
            _ => "warn",
        }
    }

    /// Does it.
    ///
    /// # Errors
    /// What went wrong, to be shown to the user.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Scheduler(args) => scheduler::run(args).await,
            Self::Executor(args) => executor::run(args).await,
            Self::Demo(args) => demo::run(args).await,
            Self::Up(args) => up::run(args).await,
            Self::Down(args) => down::run(args).await,
            Self::Upgrade(args) => upgrade::run(args).await,
            Self::Version => version::run(),
            Self::Sql(args) => sql::run(args).await,
            Self::Import(args) => {
                // Not in `import::run`, whose caller may also serve SQL.
                import::show_flags_in_messages();
                import::run(args).await
            }
            Self::Apply(args) => apply::run(args).await,
            Self::Datasets(args) => datasets::run(args).await,
            Self::Refresh(args) => refresh::run(args).await,
            Self::Cluster(command) => cluster::run(command).await,
            Self::Partition(command) => partition::run(command).await,
            Self::Snapshot(command) => snapshot::run(command).await,
            Self::Tls(command) => tls::run(command),
            Self::Completions(args) => completions::run(&args),
            Self::Follow(args) => Box::pin(follow::run(*args)).await,
            Self::Catalogs(args) => Box::pin(catalogs::run(*args)).await,
            #[cfg(not(feature = "no-bench"))]
            Self::Bench(command) => bench::run(command).await,
            #[cfg(feature = "no-bench")]
            Self::Bench { .. } => anyhow::bail!(
                "this binary was built with the Cargo feature `no-bench`; use that of `make release`, or \
                 `make build BENCH=yes` for a debug build"
            ),
        }
    }
}
