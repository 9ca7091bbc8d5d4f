//! `CREATE FUNCTION` and `DROP FUNCTION`. The binder puts a function's body in the place of each call.
pub(super) mod parse;
mod places;

use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::{
    ClusterState, Command, EnumType, TableName,
    definitions::Step,
    functions::{Function, FunctionChange, Signature, no_function},
};
use ancho_core::{
    dialect::SqlDialect,
    error::{Condition, Error, Result},
    postgres::PgType,
    sql_text::quoted_identifier,
    text_types::ENUM_SCHEMA,
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{
    functions::{FunctionName, bind_calls, body, is_built_in, locate},
    names::Names,
    object_ids::enum_in_signature,
    scope::Scope,
    views::ViewQuery,
};
use datafusion::logical_expr::LogicalPlan;
use futures::{FutureExt, future::BoxFuture};

use self::places::Places;
use super::{positions::MAX_PARTS, statement::Statement};
use crate::{context::StatementContext, write::asked_by};

/// A search path on which nothing is found. An empty one would search `public`.
const NO_SCHEMA: &str = "\0";

#[derive(Debug, Clone)]
pub enum FunctionStatement {
    /// The function still lacks its bindings, its owner and the OIDs of its types.
    Create {
        function: Function,
        or_replace: bool,
        places: Box<Places>,
    },
    Drop {
        targets: Vec<Target>,
        if_exists: bool,
        cascade: bool,
    },
}

/// What `DROP FUNCTION` or `ALTER FUNCTION` names.
#[derive(Debug, Clone)]
pub struct Target {
    name: FunctionName,
    /// Those of its parameters, if they are written.
    types: Option<Vec<String>>,
}

impl FunctionStatement {
    /// The functions of `state` that it may replace or drop.
    pub(crate) fn displaced(&self, state: &ClusterState) -> Vec<Signature> {
        match self {
            Self::Create { function, or_replace, .. } => Vec::from_iter(or_replace.then(|| function.signature())),
            Self::Drop { targets, .. } => {
                targets.iter().flat_map(|target| target.candidates(state)).map(|own| own.signature()).collect()
            }
        }
    }

    pub(super) fn run<'a>(&'a self, engine: &'a StatementContext, caller: &'a Caller) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let state = engine.state().await?;
            // Its names may mean other functions than when it was admitted.
            engine.authorize(&Statement::Function(Box::new(self.clone())), &state)?;
            let change = match self {
                Self::Create { function, or_replace, places } => {
                    caller.unless_gone(creation(engine, &state, function.clone(), *or_replace, places).boxed()).await?
                }
                Self::Drop { targets, if_exists, cascade } => {
                    let mut functions = BTreeSet::new();
                    for target in targets {
                        functions.extend(target.resolve(engine, &state, *if_exists).boxed().await?);
                    }
                    if functions.is_empty() {
                        return Ok(0);
                    }
                    let calling = state.policies_calling(&functions);
                    let change = FunctionChange::Drop { functions, if_exists: *if_exists, cascade: *cascade };
                    applied(&state, &change)?;
                    engine.drop_policies(&state, calling, ("it", *cascade), caller).await?;
                    change
                }
            };
            let mut command = command(change);
            if engine.transaction().is_some() {
                return engine.defer(Step::Apply(Box::new(command))).boxed().await.map(|()| 0);
            }
            if caller.may_repeat() {
                command = Command::Named { request: asked_by(caller, 0), command: Box::new(command) };
            }
            engine.writer().propose_for(caller, command).await.map(|_| 0)
        })
    }
}

impl Target {
    fn candidates<'a>(&self, state: &'a ClusterState) -> Vec<&'a Arc<Function>> {
        self.name.find(state, self.types.as_ref().map(Vec::len))
    }

    pub(super) async fn resolve(
        &self,
        engine: &StatementContext,
        state: &Arc<ClusterState>,
        if_exists: bool,
    ) -> Result<Option<Signature>> {
        let candidates = self.candidates(state);
        let found = match (candidates.as_slice(), &self.types) {
            ([], _) => None,
            ([only], None) => Some(only.signature()),
            ([only], Some(types)) => {
                let oids = oids(engine, state, only, types).await?;
                (oids == only.parameter_types()).then(|| only.signature())
            }
            _ => {
                let text = format!("several functions are called {}; add the types of its parameters", self.name);
                return Err(Error::invalid(text).with(Condition::AmbiguousFunction));
            }
        };
        if found.is_none() && !if_exists {
            let types = self.types.as_ref().map(|types| format!("({})", types.join(", ")));
            return Err(no_function(&format!("{}{}", self.name, types.unwrap_or_default())));
        }
        Ok(found)
    }
}

fn command(change: FunctionChange) -> Command {
    Command::Functions(change)
}

/// The state after a change. A refusal has its SQLSTATE here, which the log does not keep.
fn applied(state: &ClusterState, change: &FunctionChange) -> Result<Arc<ClusterState>> {
    state.clone().after_steps(&[Step::Apply(Box::new(command(change.clone())))], 0).map(Arc::new)
}

/// Completes a definition, and checks it by planning a call.
async fn creation(
    engine: &StatementContext,
    state: &Arc<ClusterState>,
    mut function: Function,
    or_replace: bool,
    places: &Places,
) -> Result<FunctionChange> {
    let mut written = body(&function.sql, true).map_err(|error| places.of_body(error, &function.sql))?;
    function.bindings = bind_calls(&mut written, state, &engine.scope());
    function.owner = engine.owner_of(&function.name)?;
    let declared = function.parameters.iter_mut().map(|parameter| &mut parameter.data_type);
    for data_type in declared.chain([&mut function.returns]) {
        if let Some(own) = enum_in_signature(state, &engine.scope(), &data_type.sql) {
            // The binding keeps the type from being dropped. That of an array type is the next, odd OID.
            let id = (own.oid & !1).to_string();
            function.bindings.insert(EnumType::binding(Some(ENUM_SCHEMA), &id), id);
            *data_type = own;
        }
    }
    let mut types = Vec::from_iter(function.parameters.iter().map(|parameter| parameter.data_type.sql.clone()));
    let arguments = Vec::from_iter((0..types.len()).map(|at| format!("p{at}"))).join(", ");
    types.push(function.returns.sql.clone());
    let found = oids(engine, state, &function, &types).await;
    if found.is_err() {
        for at in 0..types.len().min(MAX_PARTS) {
            oids(engine, state, &function, &types[at..=at]).await.map_err(|error| error.at(places.types[at]))?;
        }
    }
    let declared = function.parameters.iter_mut().map(|parameter| &mut parameter.data_type);
    for (data_type, oid) in declared.chain([&mut function.returns]).zip(found?) {
        data_type.oid = oid;
    }
    let TableName { schema, table: name } = &function.name;
    let call = format!("{}({arguments}) AS result FROM ({}) AS arguments", quoted_identifier(name), nulls(&types));
    let (bare, qualified) = (format!("SELECT {call}"), format!("SELECT {}.{call}", quoted_identifier(schema)));
    // Some built-in functions are forms of the binder, which no list has.
    let is_listed = is_built_in(engine.announcing(state)?.session(), name);
    if is_listed || planned(engine, state, &function, &bare, NO_SCHEMA).await.is_ok() {
        let text = format!("{name} is the name of a built-in function; choose another one");
        return Err(Error::already_exists(text).with(Condition::DuplicateFunction).naming(&name));
    }
    let change = FunctionChange::Create { function: Box::new(function.clone()), or_replace };
    let after = applied(state, &change)
        .map_err(|error| if error.has_condition(Condition::BadFunction) { error.at(places.repeated) } else { error })?;
    // The body must need no search path, and no form of the binder may take the bare name.
    for (query, path) in [(&qualified, NO_SCHEMA), (&bare, schema.as_str())] {
        if let Err(error) = planned(engine, &after, &function, query, path).await {
            let error = locate(engine.announcing(&after)?.session(), &function, error);
            return Err(places.of_body(error, &function.sql).context(&format!("function {}", function.name)));
        }
    }
    let attempt = engine.announcing(&after)?;
    let sql = super::stored_sql::Place::Body(&function).storable(attempt.session(), function.sql.clone()).await?;
    Ok(FunctionChange::Create { function: Box::new(Function { sql, ..function }), or_replace })
}

/// A query with one column of each type.
fn nulls(types: &[String]) -> String {
    let columns = types.iter().enumerate().map(|(at, sql)| format!("CAST(NULL AS {sql}) AS p{at}"));
    format!("SELECT {}", Vec::from_iter(columns).join(", "))
}

/// What the names of types mean in the dialect of a function.
async fn oids(
    engine: &StatementContext,
    state: &Arc<ClusterState>,
    function: &Function,
    types: &[String],
) -> Result<Vec<u32>> {
    if types.is_empty() {
        return Ok(Vec::new());
    }
    let enums = Vec::from_iter(types.iter().map(|sql| enum_in_signature(state, &engine.scope(), sql)));
    let stored =
        Vec::from_iter(types.iter().zip(&enums).map(|(sql, own)| own.as_ref().map_or(sql, |own| &own.sql).clone()));
    let found = planned(engine, state, function, &nulls(&stored), NO_SCHEMA).await?;
    Ok(found.into_iter().zip(enums).map(|(oid, own)| own.map_or(oid, |own| own.oid)).collect())
}

/// Plans a query in the dialect of a function, with one schema as its search path. Returns the OIDs of its types.
fn planned<'a>(
    engine: &'a StatementContext,
    state: &'a Arc<ClusterState>,
    function: &'a Function,
    query: &'a str,
    path: &'a str,
) -> BoxFuture<'a, Result<Vec<u32>>> {
    Box::pin(async move {
        let dialect = SqlDialect::of_stored(&function.sql).0;
        let scope = Scope { search_path: vec![path.to_owned()], ..engine.scope() };
        let attempt = engine.announcing(state)?.with_extension(Arc::new(dialect)).with_extension(Arc::new(scope));
        let statement = ViewQuery::parse(&dialect.view(query), &Names::Public)?.statement;
        let plan = attempt.logical(statement, None).boxed().await?;
        if let Some(name) = plan.get_parameter_names()?.into_iter().min() {
            return Err(Error::invalid(format!("there is no parameter {name}")).with(Condition::UnboundParameter));
        }
        if returns_rows(&plan) {
            return Err(Error::unsupported("a function that returns rows is not supported in a function's body"));
        }
        let columns = attempt.announced(&plan)?;
        // Only the physical plan of a call shows an impossible cast. Its other errors may be due to the NULL arguments.
        if path != NO_SCHEMA
            && let Some(failure) = attempt.physical(plan).boxed().await.err()
            && failure.error.has_condition(Condition::NoCast)
        {
            return Err(failure.error);
        }
        Ok(columns.fields().iter().map(|field| PgType::of(field).oid()).collect())
    })
}

fn returns_rows(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Unnest(_)) || plan.inputs().into_iter().any(returns_rows)
}
