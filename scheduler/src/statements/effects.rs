//! The list of the functions with side effects, and how a statement calls them.
use std::sync::{Arc, LazyLock};

use ancho_core::error::{Error, ErrorKind, Result};
use ancho_planner::catalog::effects::{self, Declaration};
use ancho_sql::on_demand::OnDemand;
use arrow::array::{ArrayRef, new_null_array};
use futures::{FutureExt, future::BoxFuture};

use crate::context::StatementContext;

/// One slice for each module that has such functions.
#[rustfmt::skip]
static ALL: &[&[Effect]] = &[
    super::objects::functions::EFFECTS,
    super::locks::advisory::EFFECTS,
    super::settings::set_config::EFFECTS,
    super::signals::EFFECTS,
    super::dml::ctid::EFFECTS,
];

/// A function that runs in the scheduler.
pub(crate) struct Effect {
    pub(crate) declaration: Declaration,
    /// Returns one value for each row. Its future is dropped when the statement is cancelled or times out.
    pub(crate) run: fn(Call) -> BoxFuture<'static, Result<ArrayRef>>,
}

/// The calls of one function for a batch of rows, which is not empty.
pub(crate) struct Call {
    pub(crate) statement: Arc<StatementContext>,
    pub(crate) name: &'static str,
    /// One array for each argument, of the declared type. They may hold NULLs.
    pub(crate) arguments: Vec<ArrayRef>,
    pub(crate) rows: usize,
}

fn all() -> impl Iterator<Item = &'static Effect> {
    ALL.iter().copied().flatten()
}

impl StatementContext {
    /// The functions as an extension of a session, which binds one to this statement when it is called.
    pub(crate) fn effects(&self) -> OnDemand {
        static NAMES: LazyLock<Vec<&'static str>> =
            LazyLock::new(|| all().map(|effect| effect.declaration.name).collect());
        let statement = Arc::new(self.clone());
        let make = move |name: &str| {
            let effect = all().find(|effect| effect.declaration.name == name)?;
            let (statement, name) = (Arc::clone(&statement), effect.declaration.name);
            let body = move |arguments: Vec<ArrayRef>, rows: usize| {
                run(effect, Call { statement: Arc::clone(&statement), name, arguments, rows }).boxed()
            };
            Some(effects::function(&effect.declaration, Box::new(body)))
        };
        OnDemand { names: NAMES.as_slice(), make: Box::new(make) }
    }
}

async fn run(effect: &'static Effect, call: Call) -> Result<ArrayRef> {
    // `VALUES` is evaluated while it is planned.
    if call.rows == 0 || call.statement.only_explains {
        return Ok(new_null_array(&effect.declaration.returns, call.rows));
    }
    let request = &call.statement.request;
    let ended = || Error::new(ErrorKind::Cancelled, "the statement has ended");
    let Some(entry) = call.statement.registry.local.of_request(request) else {
        // The cluster's own statements are not registered.
        return if request.query_id.is_none() { (effect.run)(call).await } else { Err(ended()) };
    };
    entry.keep_running();
    let caller = call.statement.caller().gone_token();
    tokio::select! {
        biased;
        reason = entry.stopped() => Err(reason),
        () = entry.ended.cancelled() => Err(ended()),
        () = caller.cancelled() => Err(ended()),
        values = (effect.run)(call) => values,
    }
}
