//! `nextval`, `currval`, `lastval` and `setval`.
use std::{collections::HashMap, sync::Arc};

use ancho_control::{
    raft::submit::propose,
    state::{ClusterState, Command, CounterAction, CounterChange, FoundSequence, Privilege, Sequence},
};
use ancho_core::error::{Condition, Error, ErrorKind, Result};
use ancho_frontend::request::Principal;
use ancho_planner::catalog::{effects::Declaration, object_ids::find_sequence};
use arrow::{
    array::{Array, ArrayRef, AsArray, Int64Array},
    compute::cast,
    datatypes::{DataType, Int64Type},
};

use crate::{
    statements::effects::{Call, Effect},
    write::sequences::Purpose,
};

/// A name or an OID.
const SEQUENCE: DataType = DataType::Null;

pub(crate) static EFFECTS: &[Effect] = &[
    Effect {
        declaration: Declaration { name: "nextval", forms: &[&[SEQUENCE]], returns: DataType::Int64 },
        run: |call| Box::pin(nextval(call)),
    },
    Effect {
        declaration: Declaration { name: "currval", forms: &[&[SEQUENCE]], returns: DataType::Int64 },
        run: |call| Box::pin(std::future::ready(currval(&call))),
    },
    Effect {
        declaration: Declaration { name: "lastval", forms: &[&[]], returns: DataType::Int64 },
        run: |call| Box::pin(std::future::ready(lastval(&call))),
    },
    Effect {
        declaration: Declaration {
            name: "setval",
            forms: &[&[SEQUENCE, DataType::Int64], &[SEQUENCE, DataType::Int64, DataType::Boolean]],
            returns: DataType::Int64,
        },
        run: |call| Box::pin(setval(call)),
    },
];

const TO_READ: &[Privilege] = &[Privilege::Usage, Privilege::Select];

/// Sequences are outside of snapshots, unless the transaction has DDL of its own.
fn view(call: &Call) -> Result<Arc<ClusterState>> {
    let newest = call.statement.node().state();
    // It would run with every privilege.
    if call.statement.request.principal == Principal::Local {
        return Err(Error::unsupported(format!("{} is not supported in a materialized view or dataset", call.name)));
    }
    let defining = call.statement.transaction().filter(|transaction| transaction.is_defining());
    Ok(defining.map_or_else(|| Arc::clone(&newest), |transaction| transaction.sees(&newest)))
}

fn check_writable(call: &Call) -> Result<()> {
    if call.statement.settings().is_read_only() {
        let text = format!("{}() cannot run in a read-only transaction", call.name);
        return Err(Error::invalid(text).with(Condition::ReadOnlyTransaction));
    }
    Ok(())
}

/// The sequences that the first argument names, each with its rows. Rows with NULL are left out.
fn sequences(call: &Call, view: &ClusterState, any_of: &[Privilege]) -> Result<Vec<(FoundSequence, Vec<usize>)>> {
    let (names, scope) = (cast(&call.arguments[0], &DataType::Utf8)?, call.statement.scope());
    let (access, mut known) = (call.statement.access(view)?, HashMap::new());
    let mut all: Vec<(FoundSequence, Vec<usize>)> = Vec::new();
    for (row, name) in names.as_string::<i32>().iter().enumerate() {
        let Some(name) = name else { continue };
        if !known.contains_key(name) {
            let found = find_sequence(view, &scope, name)?;
            ClusterState::check_sequence_use(&access, &found, any_of)?;
            known.insert(name, all.len());
            all.push((found, Vec::new()));
        }
        all[known[name]].1.push(row);
    }
    Ok(all)
}

fn note(call: &Call, sequence: &FoundSequence, value: i64, is_drawn: bool) {
    if let Some(session) = &call.statement.request.session {
        session.note_value(sequence.id, value, is_drawn);
    }
}

fn column(values: Vec<Option<i64>>) -> ArrayRef {
    Arc::new(Int64Array::from(values))
}

async fn nextval(call: Call) -> Result<ArrayRef> {
    let (view, mut values) = (view(&call)?, vec![None; call.rows]);
    for (sequence, rows) in sequences(&call, &view, &[Privilege::Usage, Privilege::Update])? {
        if !sequence.name.is_temporary() {
            check_writable(&call)?;
        }
        let count = u32::try_from(rows.len()).map_err(|_| Error::internal("a batch has too many rows"))?;
        let drawn = call.statement.writer().draw((&view, &sequence), count, None, Purpose::Client).await;
        let first = drawn.map_err(|error| match error.kind {
            ErrorKind::OutOfRange => error.with(Condition::SequenceLimit),
            _ => error,
        })?;
        let after = |steps: u32| sequence.options.after(first?, steps);
        (0..count).zip(rows).for_each(|(steps, row)| values[row] = after(steps));
        if let Some(last) = after(count - 1) {
            note(&call, &sequence, last, true);
        }
    }
    Ok(column(values))
}

async fn setval(call: Call) -> Result<ArrayRef> {
    let (view, mut values) = (view(&call)?, vec![None; call.rows]);
    let (given, flags) =
        (call.arguments[1].as_primitive::<Int64Type>(), call.arguments.get(2).map(AsArray::as_boolean));
    for (sequence, mut rows) in sequences(&call, &view, &[Privilege::Update])? {
        if !sequence.name.is_temporary() {
            check_writable(&call)?;
        }
        rows.retain(|row| given.is_valid(*row) && flags.is_none_or(|flags| flags.is_valid(*row)));
        let Sequence { min, max, .. } = sequence.options;
        for row in &rows {
            let value = given.value(*row);
            if !(min..=max).contains(&value) {
                let text = format!("{value} is outside of sequence {}, which goes from {min} to {max}", sequence.name);
                return Err(Error::out_of_range(text).with(Condition::NumberOutOfRange));
            }
            values[*row] = Some(value);
        }
        let Some(row) = rows.last().copied() else { continue };
        let (last, is_called) = (given.value(row), flags.is_none_or(|flags| flags.value(row)));
        let action = CounterAction::Set { last, is_called, is_verified: !view.skips_stored_values(&sequence) };
        let change = Box::new(CounterChange::of(&sequence, false, action));
        propose(call.statement.node(), Command::Counter(change)).await?;
        if is_called {
            note(&call, &sequence, last, false);
        }
    }
    Ok(column(values))
}

fn current(call: &Call, sequence: &FoundSequence) -> Result<i64> {
    let value = call.statement.request.session.as_ref().and_then(|session| session.current_value(sequence.id));
    value.ok_or_else(|| undefined(&format!("sequence {}", sequence.name)))
}

fn undefined(what: &str) -> Error {
    Error::invalid(format!("this session has not drawn from {what} yet")).with(Condition::WrongState)
}

fn currval(call: &Call) -> Result<ArrayRef> {
    let mut values = vec![None; call.rows];
    for (sequence, rows) in sequences(call, &*view(call)?, TO_READ)? {
        let value = current(call, &sequence)?;
        rows.into_iter().for_each(|row| values[row] = Some(value));
    }
    Ok(column(values))
}

fn lastval(call: &Call) -> Result<ArrayRef> {
    let (view, session) = (view(call)?, call.statement.request.session.as_ref());
    let latest = session.and_then(|session| session.latest_sequence());
    let found = latest.and_then(|id| find_sequence(&view, &call.statement.scope(), &id.to_string()).ok());
    let sequence = found.ok_or_else(|| undefined("a sequence"))?;
    ClusterState::check_sequence_use(&call.statement.access(&view)?, &sequence, TO_READ)?;
    Ok(column(vec![Some(current(call, &sequence)?); call.rows]))
}
