//! A user who sends SQL to one of the two ports, so that the same cases run on both.
use std::fmt;

use ancho_core::error::ErrorKind;
use ancho_integration::client::{Client, Failure, first_column};
use anyhow::Result;

use crate::postgres::harness::{connect, rows};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Port {
    FlightSql,
    Postgres,
}

/// Makes two tests of an `async fn(&Guarded)`.
macro_rules! on_both_ports {
    ($cases:ident) => {
        mod $cases {
            use $crate::security::authorization::{Guarded, Port};

            async fn on(port: Port) -> anyhow::Result<()> {
                let cluster = Guarded::start(port).await?;
                super::$cases(&cluster).await?;
                cluster.stop().await;
                Ok(())
            }

            #[test]
            fn flight_sql() {
                ancho_integration::run(on(Port::FlightSql));
            }

            mod full {
                #[test]
                fn postgres() {
                    ancho_integration::run(super::on(super::Port::Postgres));
                }
            }
        }
    };
}
pub(super) use on_both_ports;

#[derive(Debug)]
pub(super) struct Refusal {
    pub sqlstate: String,
    kind: ErrorKind,
    text: String,
}

impl Refusal {
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Refusal {}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        Self { sqlstate: failure.error.sqlstate().to_owned(), kind: failure.kind(), text: failure.to_string() }
    }
}

impl From<tokio_postgres::Error> for Refusal {
    fn from(error: tokio_postgres::Error) -> Self {
        let sqlstate = error.code().map_or("", |state| state.code());
        let kind = match sqlstate {
            "42501" => ErrorKind::PermissionDenied,
            state if state == "42P01" || state == ErrorKind::NotFound.sqlstate() => ErrorKind::NotFound,
            _ => ErrorKind::Invalid,
        };
        Self { sqlstate: sqlstate.to_owned(), kind, text: format!("{error:?}") }
    }
}

pub(super) struct User {
    /// Also for the calls that only Flight has.
    pub flight: Client,
    pub postgres: Option<tokio_postgres::Client>,
    postgres_url: Option<String>,
    is_in_transaction: bool,
}

impl User {
    pub async fn new(flight: Client, postgres_url: Option<String>) -> Result<Self> {
        let postgres = match &postgres_url {
            Some(url) => Some(connect(url).await?),
            None => None,
        };
        Ok(Self { flight, postgres, postgres_url, is_in_transaction: false })
    }

    /// The first column, of a Flight query or of a simple query.
    pub async fn query(&self, sql: &str) -> Result<Vec<String>, Refusal> {
        let Some(postgres) = &self.postgres else { return Ok(first_column(&self.flight.query(sql).await?).unwrap()) };
        Ok(rows(postgres, sql).await?.iter().filter_map(|row| row.split('|').next()).map(str::to_owned).collect())
    }

    /// A Flight update, or an extended query.
    pub async fn update(&self, sql: &str) -> Result<(), Refusal> {
        match &self.postgres {
            Some(postgres) => Ok(postgres.execute(sql, &[]).await.map(drop)?),
            None => Ok(self.flight.update(sql).await.map(drop)?),
        }
    }

    /// The outcome of each way in which the port takes the statement.
    pub async fn attempts(&self, sql: &str) -> Vec<Result<(), Refusal>> {
        // A write may begin with `WITH`.
        let verb = if sql.contains(") INSERT ") { "INSERT" } else { sql.split(' ').next().unwrap_or_default() };
        let mut outcomes = vec![self.query(sql).await.map(drop)];
        match &self.postgres {
            // The first error has failed the transaction.
            Some(_) if self.is_in_transaction => {}
            Some(postgres) if matches!(verb, "SELECT" | "WITH") => {
                outcomes.push(postgres.prepare(sql).await.map(drop).map_err(Refusal::from));
                let copy = format!("COPY ({sql}) TO STDOUT");
                outcomes.push(postgres.copy_out(copy.as_str()).await.map(drop).map_err(Refusal::from));
                outcomes.push(self.update(&format!("DECLARE c CURSOR WITH HOLD FOR {sql}")).await);
            }
            None if matches!(verb, "SELECT" | "WITH" | "EXPLAIN" | "DESCRIBE" | "SUMMARIZE" | "SHOW") => {}
            _ => outcomes.push(self.update(sql).await),
        }
        outcomes
    }

    /// The same user in a new transaction.
    pub async fn begin(&self) -> Result<Self> {
        let mut inside = Self::new(self.flight.clone(), self.postgres_url.clone()).await?;
        inside.is_in_transaction = true;
        match &inside.postgres {
            Some(postgres) => postgres.batch_execute("BEGIN").await?,
            None => inside.flight = self.flight.begin().await?,
        }
        Ok(inside)
    }

    pub async fn roll_back(&self) -> Result<(), Refusal> {
        if self.postgres.is_some() { self.update("ROLLBACK").await } else { Ok(self.flight.roll_back().await?) }
    }
}
