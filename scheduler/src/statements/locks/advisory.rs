//! `pg_advisory_lock` and its family: locks on numbers, whose meaning is the application's.
use std::sync::Arc;

use ancho_common::error::Result;
use ancho_control::state::locks::{LockMode, LockTarget};
use ancho_planner::catalog::effects::Declaration;
use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, StringArray},
    datatypes::{DataType, Int32Type, Int64Type},
};
use futures::future::BoxFuture;

use super::{Scope, Taken};
use crate::statements::effects::{Call, Effect};

const KEYS: &[&[DataType]] = &[&[DataType::Int64], &[DataType::Int32, DataType::Int32]];

/// PostgreSQL's `void` is an empty string.
const fn waiting(name: &'static str) -> Effect {
    Effect { declaration: Declaration { name, forms: KEYS, returns: DataType::Utf8 }, run: lock }
}

const fn trying(name: &'static str) -> Effect {
    Effect { declaration: Declaration { name, forms: KEYS, returns: DataType::Boolean }, run: lock }
}

const fn unlocking(name: &'static str) -> Effect {
    Effect { declaration: Declaration { name, forms: KEYS, returns: DataType::Boolean }, run: unlock }
}

pub(crate) static EFFECTS: &[Effect] = &[
    waiting("pg_advisory_lock"),
    waiting("pg_advisory_lock_shared"),
    waiting("pg_advisory_xact_lock"),
    waiting("pg_advisory_xact_lock_shared"),
    trying("pg_try_advisory_lock"),
    trying("pg_try_advisory_lock_shared"),
    trying("pg_try_advisory_xact_lock"),
    trying("pg_try_advisory_xact_lock_shared"),
    unlocking("pg_advisory_unlock"),
    unlocking("pg_advisory_unlock_shared"),
    Effect {
        declaration: Declaration { name: "pg_advisory_unlock_all", forms: &[&[]], returns: DataType::Utf8 },
        run: unlock_all,
    },
];

/// `None` if a key is NULL.
fn target(call: &Call, row: usize) -> Option<LockTarget> {
    let half = |key: &ArrayRef| key.as_primitive_opt::<Int32Type>().map(|keys| keys.value(row));
    match call.arguments.as_slice() {
        keys if keys.iter().any(|key| key.is_null(row)) => None,
        [key] => Some(LockTarget::Key(key.as_primitive_opt::<Int64Type>()?.value(row))),
        [first, second] => Some(LockTarget::Keys(half(first)?, half(second)?)),
        _ => None,
    }
}

fn mode(call: &Call) -> LockMode {
    if call.name.ends_with("_shared") { LockMode::Share } else { LockMode::Exclusive }
}

fn lock(call: Call) -> BoxFuture<'static, Result<ArrayRef>> {
    let scope = if call.name.contains("_xact_") { Scope::Transaction } else { Scope::Session };
    let waits = !call.name.starts_with("pg_try_");
    Box::pin(async move {
        let mut results = Vec::with_capacity(call.rows);
        for row in 0..call.rows {
            let Some(target) = target(&call, row) else {
                results.push(None);
                continue;
            };
            let taken = call.statement.take_lock((target, mode(&call)), scope, waits).await?;
            if let Some(transaction) = call.statement.transaction().filter(|_| taken == Taken::Now) {
                transaction.note_lock(true);
            }
            results.push(Some(taken != Taken::Not));
        }
        let values: ArrayRef = match waits {
            true => Arc::new(results.iter().map(|result| result.map(|_| "")).collect::<StringArray>()),
            false => Arc::new(BooleanArray::from(results)),
        };
        Ok(values)
    })
}

fn unlock(call: Call) -> BoxFuture<'static, Result<ArrayRef>> {
    Box::pin(async move {
        let (statement, mode) = (&call.statement, mode(&call));
        let session = statement.lock_owner();
        let results = (0..call.rows).map(|row| {
            let wanted = (target(&call, row)?, mode);
            let was_held = session.as_ref().is_some_and(|session| statement.locks.unlock(session, wanted));
            if !was_held {
                statement.request.notices.warn("the session does not hold this advisory lock");
            }
            Some(was_held)
        });
        let values: ArrayRef = Arc::new(results.collect::<BooleanArray>());
        Ok(values)
    })
}

fn unlock_all(call: Call) -> BoxFuture<'static, Result<ArrayRef>> {
    Box::pin(async move {
        if let Some(session) = call.statement.lock_owner() {
            call.statement.locks.unlock_all(&session);
        }
        let values: ArrayRef = Arc::new(StringArray::from(vec![""; call.rows]));
        Ok(values)
    })
}
