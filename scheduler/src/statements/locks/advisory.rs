//! `pg_advisory_lock` and its family: locks on numbers, whose meaning is the application's.
use std::sync::Arc;

use ancho_control::state::locks::{LockMode, LockTarget};
use ancho_core::error::Result;
use ancho_planner::catalog::effects::Declaration;
use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, StringArray},
    datatypes::{DataType, Int32Type, Int64Type},
};
use futures::future::BoxFuture;

use super::{Scope, Taken};
use crate::statements::effects::{Call, Effect};

const KEYS: &[&[DataType]] = &[&[DataType::Int64], &[DataType::Int32, DataType::Int32]];

type Run = fn(Call) -> BoxFuture<'static, Result<ArrayRef>>;

/// A function that returns PostgreSQL's `void`, which is an empty string.
const fn void(name: &'static str, run: Run) -> Effect {
    Effect { declaration: Declaration { name, forms: KEYS, returns: DataType::Utf8 }, run }
}

const fn boolean(name: &'static str, run: Run) -> Effect {
    Effect { declaration: Declaration { name, forms: KEYS, returns: DataType::Boolean }, run }
}

pub(crate) static EFFECTS: &[Effect] = &[
    void("pg_advisory_lock", |call| Box::pin(lock(call, LockMode::Exclusive, Scope::Session))),
    void("pg_advisory_lock_shared", |call| Box::pin(lock(call, LockMode::Share, Scope::Session))),
    void("pg_advisory_xact_lock", |call| Box::pin(lock(call, LockMode::Exclusive, Scope::Transaction))),
    void("pg_advisory_xact_lock_shared", |call| Box::pin(lock(call, LockMode::Share, Scope::Transaction))),
    boolean("pg_try_advisory_lock", |call| Box::pin(try_lock(call, LockMode::Exclusive, Scope::Session))),
    boolean("pg_try_advisory_lock_shared", |call| Box::pin(try_lock(call, LockMode::Share, Scope::Session))),
    boolean("pg_try_advisory_xact_lock", |call| Box::pin(try_lock(call, LockMode::Exclusive, Scope::Transaction))),
    boolean("pg_try_advisory_xact_lock_shared", |call| Box::pin(try_lock(call, LockMode::Share, Scope::Transaction))),
    boolean("pg_advisory_unlock", |call| unlock(call, LockMode::Exclusive)),
    boolean("pg_advisory_unlock_shared", |call| unlock(call, LockMode::Share)),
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

async fn lock(call: Call, mode: LockMode, scope: Scope) -> Result<ArrayRef> {
    let results = take_each(&call, mode, scope, true).await?;
    Ok(Arc::new(results.iter().map(|result| result.map(|_| "")).collect::<StringArray>()))
}

async fn try_lock(call: Call, mode: LockMode, scope: Scope) -> Result<ArrayRef> {
    Ok(Arc::new(BooleanArray::from(take_each(&call, mode, scope, false).await?)))
}

/// For each row, whether the session now holds its lock.
async fn take_each(call: &Call, mode: LockMode, scope: Scope, waits: bool) -> Result<Vec<Option<bool>>> {
    let mut results = Vec::with_capacity(call.rows);
    for row in 0..call.rows {
        let Some(target) = target(call, row) else {
            results.push(None);
            continue;
        };
        let taken = call.statement.take_lock((target, mode), scope, waits).await?;
        if let Some(transaction) = call.statement.transaction().filter(|_| taken == Taken::Now) {
            transaction.note_lock(true);
        }
        results.push(Some(taken != Taken::Not));
    }
    Ok(results)
}

fn unlock(call: Call, mode: LockMode) -> BoxFuture<'static, Result<ArrayRef>> {
    Box::pin(async move {
        let statement = &call.statement;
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
