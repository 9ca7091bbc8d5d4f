//! Every Flight RPC, Flight SQL command and action.
use std::collections::BTreeSet;

use ancho_frontend::auth::rules::FLIGHT_RPCS;
use anyhow::{Context, Result};
use arrow_flight::{
    Action, Empty, FlightDescriptor,
    sql::{
        ActionCreatePreparedStatementRequest, ActionCreatePreparedStatementResult, Any, Command,
        CommandPreparedStatementQuery, CommandPreparedStatementUpdate, CommandStatementQuery, ProstMessageExt,
    },
};
use bytes::Bytes;
use futures::TryStreamExt;
use prost::Message;

use super::{
    Allowed::{self, IsAnswered, Succeeds},
    Level::{self, Admin, Read, User, Write},
    Matrix,
    calls::{Call, request},
    first_word, source,
};
use crate::security::server::ADMIN_AUTHORIZATION;

/// The RPCs that carry a Flight SQL command.
const CARRIERS: [&str; 5] = ["GetFlightInfo", "PollFlightInfo", "GetSchema", "DoGet", "DoPut"];

/// Name, body, and who may run it.
const ACTIONS: &[(&str, &str, Level, Allowed)] = &[
    ("CreatePreparedStatement", "", User, IsAnswered),
    ("ClosePreparedStatement", "", User, IsAnswered),
    ("BeginTransaction", "", User, IsAnswered),
    ("EndTransaction", "", User, IsAnswered),
    ("BeginSavepoint", "", User, IsAnswered),
    ("EndSavepoint", "", User, IsAnswered),
    ("SetSessionOptions", "", User, Succeeds),
    ("GetSessionOptions", "", User, Succeeds),
    ("CloseSession", "", User, Succeeds),
    ("CancelFlightInfo", "", User, IsAnswered),
    ("CancelQuery", "", User, IsAnswered),
    ("RenewFlightEndpoint", "", User, IsAnswered),
    ("ancho.query_status", r#"{"id": "none"}"#, User, IsAnswered),
    ("ancho.query_profile", r#"{"id": "none"}"#, User, IsAnswered),
    ("ancho.kill_query", r#"{"id": "none"}"#, User, IsAnswered),
    ("ancho.datasets", "", User, Succeeds),
    ("ancho.cluster_status", "", Read, Succeeds),
    ("ancho.cluster_usage", "", Read, Succeeds),
    ("ancho.snapshots", r#"{"table": "t"}"#, Read, Succeeds),
    ("ancho.snapshots", r#"{"table": "none", "create": true}"#, Write, IsAnswered),
    ("ancho.snapshots", r#"{"table": "none", "pin": "1"}"#, Write, IsAnswered),
    ("ancho.snapshots", r#"{"table": "none", "unpin": true}"#, Write, IsAnswered),
    ("ancho.snapshots", r#"{"table": "none", "restore": "1"}"#, Write, IsAnswered),
    ("ancho.snapshots", r#"{"table": "none", "verify": true}"#, Admin, IsAnswered),
    ("ancho.snapshots", r#"{"table": "none", "take_over": true}"#, Admin, IsAnswered),
    ("ancho.apply", "datasets: []", Admin, Succeeds),
    ("ancho.refresh", "{}", Admin, IsAnswered),
    ("ancho.catalogs", "", Read, Succeeds),
    ("ancho.follow", "{}", Admin, IsAnswered),
    ("ancho.unfollow", "{}", Admin, IsAnswered),
    ("ancho.cancel_refresh", "{}", Admin, IsAnswered),
    ("ancho.set_refresh_sql", "{}", Admin, IsAnswered),
    ("ancho.verify", "", Admin, Succeeds),
    ("ancho.drain", "{}", Admin, IsAnswered),
    ("ancho.undrain", "{}", Admin, IsAnswered),
    ("ancho.remove_executor", "{}", Admin, IsAnswered),
    ("ancho.add_scheduler", "{}", Admin, IsAnswered),
    ("ancho.remove_scheduler", "{}", Admin, IsAnswered),
    ("ancho.rebalance", "", Admin, Succeeds),
    ("ancho.recover", "{}", Admin, IsAnswered),
    ("ancho.restore_cluster", "[", Admin, IsAnswered),
    ("ancho.upgrade_status", "", Admin, Succeeds),
    ("ancho.upgrade_finalize", "", Admin, IsAnswered),
    ("ancho.unknown", "", Admin, IsAnswered),
];

/// Defines `commands`. The match has no wildcard, so a new command does not compile until it is listed.
macro_rules! commands {
    ($($name:ident),* $(,)?) => {
        /// An empty message of each command.
        fn commands() -> Vec<Bytes> {
            let encoded = |command: Command| match command {
                $(Command::$name(message) => packed(&message),)*
                Command::Unknown(any) => any.encode_to_vec().into(),
            };
            [$(Command::$name(Default::default())),*].into_iter().map(encoded).collect()
        }
    };
}

commands!(
    ActionBeginSavepointRequest,
    ActionBeginSavepointResult,
    ActionBeginTransactionRequest,
    ActionBeginTransactionResult,
    ActionCancelQueryRequest,
    ActionCancelQueryResult,
    ActionClosePreparedStatementRequest,
    ActionCreatePreparedStatementRequest,
    ActionCreatePreparedStatementResult,
    ActionCreatePreparedSubstraitPlanRequest,
    ActionEndSavepointRequest,
    ActionEndTransactionRequest,
    CommandGetCatalogs,
    CommandGetCrossReference,
    CommandGetDbSchemas,
    CommandGetExportedKeys,
    CommandGetImportedKeys,
    CommandGetPrimaryKeys,
    CommandGetSqlInfo,
    CommandGetTableTypes,
    CommandGetTables,
    CommandGetXdbcTypeInfo,
    CommandPreparedStatementQuery,
    CommandPreparedStatementUpdate,
    CommandStatementIngest,
    CommandStatementQuery,
    CommandStatementSubstraitPlan,
    CommandStatementUpdate,
    DoPutPreparedStatementResult,
    DoPutUpdateResult,
    TicketStatementQuery,
);

fn packed(message: &impl ProstMessageExt) -> Bytes {
    message.as_any().encode_to_vec().into()
}

fn query(sql: &str) -> Bytes {
    packed(&CommandStatementQuery { query: sql.to_owned(), transaction_id: None })
}

fn prepare(sql: &str) -> Bytes {
    packed(&ActionCreatePreparedStatementRequest { query: sql.to_owned(), transaction_id: None })
}

pub(super) async fn check(matrix: &mut Matrix) -> Result<()> {
    rpcs(matrix).await?;
    actions(matrix).await?;
    for command in commands() {
        for rpc in CARRIERS {
            matrix.check(&Call::Rpc(rpc, command.clone()), User, IsAnswered).await?;
        }
    }
    for (sql, needs) in [("SELECT * FROM t", Read), ("INSERT INTO t VALUES (1)", Write)] {
        for rpc in ["GetFlightInfo", "PollFlightInfo", "GetSchema"] {
            matrix.check(&Call::Rpc(rpc, query(sql)), needs, Succeeds).await?;
        }
        matrix.check(&Call::Action("CreatePreparedStatement", prepare(sql)), needs, Succeeds).await?;
    }
    matrix.check(&Call::Ingest, Write, Succeeds).await?;
    handles(matrix).await
}

async fn rpcs(matrix: &mut Matrix) -> Result<()> {
    let service = source("scheduler/frontend/src/flight/mod.rs")?;
    let (_, methods) = service.split_once("impl FlightService for").context("no Flight service")?;
    let served = methods.split("async fn ").skip(1).map(|rest| first_word(rest).replace('_', "")).collect();
    matrix.covers("FLIGHT_RPCS", &FLIGHT_RPCS.iter().map(|rule| rule.0.to_lowercase()).collect(), &served);
    for &(rpc, _) in FLIGHT_RPCS {
        matrix.check(&Call::Rpc(rpc, Bytes::new()), User, IsAnswered).await?;
    }
    Ok(())
}

async fn actions(matrix: &mut Matrix) -> Result<()> {
    let listed = matrix.connections.flight.list_actions(request(Empty {}, Some(ADMIN_AUTHORIZATION))).await?;
    let mut existing: BTreeSet<String> = listed.into_inner().map_ok(|action| action.r#type).try_collect().await?;
    // An action may be served without being listed.
    for path in ["scheduler/src/admin/mod.rs", "scheduler/src/queries/mod.rs"] {
        existing.extend(source(path)?.split("\"ancho.").skip(1).map(|rest| format!("ancho.{}", first_word(rest))));
    }
    matrix.covers("the cases of actions", &ACTIONS.iter().map(|case| case.0.to_owned()).collect(), &existing);
    for &(name, body, needs, allowed) in ACTIONS {
        matrix.check(&Call::Action(name, Bytes::from_static(body.as_bytes())), needs, allowed).await?;
    }
    Ok(())
}

/// The tickets and handles of admin are admin's alone, although others could run their statements.
async fn handles(matrix: &mut Matrix) -> Result<()> {
    let (mut flight, admin) = (matrix.connections.flight.clone(), Some(ADMIN_AUTHORIZATION));
    let info = flight.get_flight_info(request(FlightDescriptor::new_cmd(query("SELECT 1")), admin)).await?;
    let ticket = info.into_inner().endpoint.remove(0).ticket.context("no ticket")?.ticket;
    matrix.check(&Call::Rpc("DoGet", ticket), Admin, Succeeds).await?;

    let action = Action::new("CreatePreparedStatement", prepare("INSERT INTO t VALUES (2)"));
    let reply = flight.do_action(request(action, admin)).await?.into_inner().message().await?.context("no reply")?;
    let prepared: ActionCreatePreparedStatementResult = Any::decode(reply.body)?.unpack()?.context("another reply")?;
    let handle = prepared.prepared_statement_handle;
    let as_query = packed(&CommandPreparedStatementQuery { prepared_statement_handle: handle.clone() });
    for rpc in CARRIERS {
        matrix.refuses(&Call::Rpc(rpc, as_query.clone()), Admin).await?;
    }
    let as_update = packed(&CommandPreparedStatementUpdate { prepared_statement_handle: handle });
    matrix.check(&Call::Rpc("DoPut", as_update), Admin, Succeeds).await
}
