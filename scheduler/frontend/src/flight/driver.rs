//! Which driver makes a call, and what keeps its faults from changing what a program means.
//!
//! * The JDBC driver begins no transaction, and does not say whether its program wants one.
//! * The ADBC driver names no transaction in an ingestion, and a prepared statement keeps the one of its preparing.
//!   So its session remembers the transaction that it is in.
//! * Every gRPC client reconnects in silence. ADBC keeps cookies only on request, and never those of a `DoPut`.
use ancho_core::{
    error::{Condition, Error, Result},
    rpc::{CONNECTION_SESSION, SESSION_HEADER},
};
use bytes::Bytes;
use tonic::metadata::MetadataMap;

use super::{call::Call, transaction};
use crate::handle::StatementHandle;

/// The JDBC driver sends the properties that it does not know as headers.
const AUTOCOMMIT_HEADER: &str = "x-ancho-autocommit";

const NO_ROLLBACK: &str = "the statement was not run: the Flight SQL JDBC driver commits each statement, also after \
                           setAutoCommit(false), and its rollback() does nothing. To accept that, add \
                           x-ancho-autocommit=true to the URL (other Java clients: as a header). For a transaction, send \
                           BEGIN; ...; COMMIT as one text, or use pgjdbc on the PostgreSQL port";
const NO_COOKIES: &str = "this client has returned no cookie. In ADBC, set the database option \
                          adbc.flight.sql.rpc.with_cookie_middleware to true; in other clients, keep cookies and send \
                          the statement again, or use the PostgreSQL port";
const IGNORED_COOKIE: &str = "the ADBC driver ignores the cookie of an update or ingestion. Send the statement as a query \
                              (execute in Python, ExecuteQuery in Go); before a temporary ingestion, send CREATE TEMP \
                              TABLE that way";
const UNKNOWN_TRANSACTION: &str = "the rows were not ingested: the ADBC driver does not say whether they belong to a \
                                   transaction, and its connection was replaced or is proxied. Set the database option \
                                   adbc.flight.sql.rpc.with_cookie_middleware to true, or connect again";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Adbc,
    Jdbc,
    /// May be an older JDBC driver, which does not name itself.
    Java,
    Other,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Driver {
    kind: Kind,
    accepts_autocommit: bool,
    notices_reconnects: bool,
}

impl Driver {
    pub(super) fn of(metadata: &MetadataMap) -> Self {
        let header = |name: &str| metadata.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let kind = match header("user-agent") {
            agent if agent.contains("JDBC Flight SQL Driver") => Kind::Jdbc,
            agent if agent.contains("grpc-java") => Kind::Java,
            agent if agent.contains("ADBC Flight SQL Driver") => Kind::Adbc,
            _ => Kind::Other,
        };
        Self {
            kind,
            accepts_autocommit: header(AUTOCOMMIT_HEADER).eq_ignore_ascii_case("true"),
            notices_reconnects: header(SESSION_HEADER) == CONNECTION_SESSION,
        }
    }

    pub(super) fn is_java(self) -> bool {
        matches!(self.kind, Kind::Jdbc | Kind::Java)
    }

    /// Why its writes outside a transaction are refused, if they are.
    pub(super) fn autocommit_refusal(self) -> Option<&'static str> {
        (self.is_java() && !self.accepts_autocommit).then_some(NO_ROLLBACK)
    }
}

impl Call {
    /// Tells the session whether the client would keep a change that this call makes to it.
    pub(super) fn note_obstacle(&self, is_put: bool) {
        let obstacle = match self.driver.kind {
            _ if self.driver.notices_reconnects => None,
            Kind::Jdbc => None,
            _ if !self.lease.returns_cookies() => Some(NO_COOKIES),
            Kind::Adbc if is_put => Some(IGNORED_COOKIE),
            _ => None,
        };
        self.lease.session().set_obstacle(obstacle);
    }

    /// Notes the transaction that the driver is in from now on; `None` for autocommit.
    pub(super) fn note_transaction(&self, id: Option<&str>) {
        if self.driver.kind == Kind::Adbc {
            self.lease.set_transaction(id.unwrap_or_default());
        }
    }

    /// The transaction that a statement names.
    pub(super) fn transaction(&self, id: Option<&Bytes>) -> Result<Option<String>> {
        transaction(id).inspect(|id| self.note_transaction(id.as_deref()))
    }

    /// The transaction of an ingestion that names `id`.
    pub(super) fn transaction_of_ingestion(&self, id: Option<&Bytes>) -> Result<Option<String>> {
        match transaction(id)? {
            None if self.driver.kind == Kind::Adbc => match self.lease.session().transaction() {
                Some(id) => Ok((!id.is_empty()).then_some(id)),
                None => Err(Error::invalid(UNKNOWN_TRANSACTION).with(Condition::WrongState)),
            },
            named => Ok(named),
        }
    }

    /// Moves a prepared statement into the transaction that the driver is in now. Returns whether that changed it.
    pub(super) fn join_transaction(&self, handle: &mut StatementHandle) -> bool {
        if self.driver.kind != Kind::Adbc {
            return false;
        }
        let Some(id) = self.lease.session().transaction() else { return false };
        let before = std::mem::replace(&mut handle.transaction, (!id.is_empty()).then_some(id));
        before != handle.transaction
    }
}
