//! The scheduler's flags for the PostgreSQL port.
use std::{net::IpAddr, time::Duration};

use ancho_scheduler::SchedulerOptions;

use crate::values::duration;

#[derive(Debug, clap::Args)]
pub(super) struct PostgresArgs {
    /// Port for PostgreSQL clients, such as 5432; none by default
    // Kubernetes sets ANCHO_POSTGRES_PORT to a URL if there is a service named ancho-postgres.
    #[arg(long, value_name = "PORT", env = "ANCHO_POSTGRES_LISTEN_PORT")]
    postgres_port: Option<u16>,
    /// Most clients that are logged in on that port
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u16).range(1..))]
    postgres_max_connections: u16,
    /// Longest time from connecting to that port until the login is complete
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = duration)]
    postgres_login_timeout: Duration,
    /// Use SCRAM-SHA-256 for logins on that port, and store a verifier with each new password; give all schedulers the same
    #[arg(long, env = "ANCHO_POSTGRES_SCRAM")]
    postgres_scram: bool,
}

impl PostgresArgs {
    /// `options` must have their authentication already.
    pub(super) fn apply(&self, bind: IpAddr, options: &mut SchedulerOptions) -> anyhow::Result<()> {
        options.postgres.address = self.postgres_port.map(|port| (bind, port).into());
        options.postgres.max_connections = self.postgres_max_connections.into();
        options.postgres.login_timeout = self.postgres_login_timeout;
        match &mut options.auth {
            Some(auth) => auth.scram = self.postgres_scram,
            None => anyhow::ensure!(
                !self.postgres_scram,
                "--postgres-scram needs authentication: set --admin-password-file"
            ),
        }
        Ok(())
    }
}
