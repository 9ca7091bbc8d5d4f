//! `pg_cancel_backend` and `pg_terminate_backend`.
use std::{sync::Arc, time::Duration};

use ancho_control::{sessions::wait_until, state::ClusterState};
use ancho_core::error::{Condition, Error, Result};
use ancho_planner::catalog::effects::Declaration;
use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray},
    datatypes::{DataType, Int32Type, Int64Type},
};
use tokio::time::Instant;

use super::effects::{Call, Effect};
use crate::queries::Signal;

const CANCEL: &str = "pg_cancel_backend";

pub(crate) static EFFECTS: &[Effect] = &[
    Effect {
        declaration: Declaration { name: CANCEL, forms: &[&[DataType::Int32]], returns: DataType::Boolean },
        run: |call| Box::pin(signal_all(call)),
    },
    Effect {
        declaration: Declaration {
            name: "pg_terminate_backend",
            forms: &[&[DataType::Int32], &[DataType::Int32, DataType::Int64]],
            returns: DataType::Boolean,
        },
        run: |call| Box::pin(signal_all(call)),
    },
];

async fn signal_all(call: Call) -> Result<ArrayRef> {
    let (statement, request) = (&call.statement, &call.statement.request);
    // The refresh of a materialized view has every privilege.
    if request.session.is_none() {
        return Err(Error::unsupported(format!("{} needs a session, and this statement has none", call.name)));
    }
    let (viewer, signal) = (statement.viewer(), if call.name == CANCEL { Signal::Cancel } else { Signal::Terminate });
    let (sessions, mut results) = (statement.registry.all_sessions().await?, Vec::new());
    for row in 0..call.rows {
        if call.arguments.iter().any(|argument| argument.is_null(row)) {
            results.push(None);
            continue;
        }
        let process_id = call.arguments[0].as_primitive::<Int32Type>().value(row);
        let milliseconds = call.arguments.get(1).map_or(0, |limits| limits.as_primitive::<Int64Type>().value(row));
        let limit = u32::try_from(milliseconds).map(|limit| Duration::from_millis(limit.into())).map_err(|_| {
            Error::invalid(format!("the timeout of {} is out of range", call.name)).with(Condition::BadArgument)
        })?;
        let sent = statement.registry.signal(&viewer, &sessions, process_id, signal).await;
        statement.audit.record(request, "kill", &format!("{}({process_id})", call.name), sent.as_ref().map(drop));
        let Some(session) = sent? else {
            request.notices.warn(format!("no session has the process ID {process_id}"));
            results.push(Some(false));
            continue;
        };
        // The session has ended, so only its locks can be left to wait for.
        let is_gone = |state: &ClusterState| state.locks().all().iter().all(|lock| lock.request.session != session);
        let is_done =
            limit.is_zero() || wait_until(statement.node().watch(), is_gone, Instant::now() + limit).await.is_ok();
        results.push(Some(is_done));
    }
    Ok(Arc::new(BooleanArray::from(results)))
}
