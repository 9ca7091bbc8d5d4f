//! Functions in the language SQL, whose body is one expression.
//!
//! Views and functions record what they call among their `bindings`, beside the schemas of their tables.
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{Arc, Weak},
};

use ancho_core::{
    error::{Condition, Error, Result},
    limits::too_large,
};
use serde::{Deserialize, Serialize};

use super::{
    apply::Applied,
    cluster::{ClusterState, TableName},
    command::Outcome,
    schemas::no_schema,
    tables::check_name,
};

const MAX_FUNCTIONS: usize = 1000;
const MAX_PARAMETERS: usize = 100;
/// Of the statement that creates a function.
pub const MAX_FUNCTION_BYTES: usize = 32 << 10;

/// The schema that each name of a stored text means.
pub type Bindings = BTreeMap<String, String>;
/// Ordered by signature.
pub(super) type Functions = Arc<Vec<Arc<Function>>>;

/// What tells a function from all others.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Signature {
    pub name: TableName,
    pub arity: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Function {
    pub name: TableName,
    pub parameters: Vec<Parameter>,
    pub returns: FunctionType,
    /// Only listed: plans follow the body.
    pub volatility: Volatility,
    /// The result is NULL if an argument is.
    pub is_strict: bool,
    /// `SELECT` and the expression, in the form that a view stores.
    pub sql: String,
    pub bindings: Bindings,
    /// Without one it belongs to the admins.
    pub owner: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parameter {
    pub name: Option<String>,
    pub data_type: FunctionType,
}

/// The type of a parameter or result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FunctionType {
    /// In the function's dialect.
    pub sql: String,
    /// PostgreSQL's, which is the same for all spellings.
    pub oid: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Volatility {
    Immutable,
    Stable,
    Volatile,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FunctionChange {
    Create {
        function: Box<Function>,
        or_replace: bool,
    },
    /// All or none; with `cascade` also the functions and views that call them.
    Drop {
        functions: BTreeSet<Signature>,
        if_exists: bool,
        cascade: bool,
    },
}

/// Equal for two states only if they have the same functions. The weak reference keeps the address from being reused.
#[derive(Debug, Clone)]
pub struct FunctionsVersion(Weak<Vec<Arc<Function>>>);

impl PartialEq for FunctionsVersion {
    fn eq(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }
}

/// The key of a call among the bindings. The name of a table has no tab.
#[must_use]
pub fn call_key(written_schema: Option<&str>, name: &str, arity: usize) -> String {
    format!("{name}\t{arity}\t{}", written_schema.unwrap_or_default())
}

/// The function that a binding names, unless it is that of a table.
#[must_use]
pub fn bound_function(key: &str, schema: &str) -> Option<Signature> {
    let (name, rest) = key.split_once('\t')?;
    let arity = rest.split_once('\t')?.0.parse().ok()?;
    Some(Signature { name: TableName { schema: schema.to_owned(), table: name.to_owned() }, arity })
}

fn called(bindings: &Bindings) -> impl Iterator<Item = Signature> {
    bindings.iter().filter_map(|(key, schema)| bound_function(key, schema))
}

/// The error for a function that is missing.
#[must_use]
pub fn no_function(name: &dyn fmt::Display) -> Error {
    Error::invalid(format!("function {name} does not exist")).naming(&name).with(Condition::UnknownFunction)
}

/// The error for a definition that is wrong.
#[must_use]
pub fn bad_function(message: impl Into<String>) -> Error {
    Error::invalid(message).with(Condition::BadFunction)
}

impl Function {
    #[must_use]
    pub fn signature(&self) -> Signature {
        Signature { name: self.name.clone(), arity: self.parameters.len() }
    }

    /// The OIDs of its parameters' types.
    #[must_use]
    pub fn parameter_types(&self) -> Vec<u32> {
        self.parameters.iter().map(|parameter| parameter.data_type.oid).collect()
    }

    fn check(&self) -> Result<()> {
        check_name(&self.name)?;
        if self.name.is_temporary() {
            return Err(Error::unsupported("a temporary function is not supported"));
        }
        if self.parameters.len() > MAX_PARAMETERS {
            return Err(too_large(format!("a function may have {MAX_PARAMETERS} parameters")));
        }
        let mut seen = BTreeSet::new();
        let mut names = self.parameters.iter().filter_map(|parameter| parameter.name.as_ref());
        match names.find(|name| !seen.insert(*name)) {
            Some(name) => Err(bad_function(format!("function {} has parameter {name} more than once", self.name))),
            None => Ok(()),
        }
    }

    fn check_replaces(&self, former: &Self, or_replace: bool) -> Result<()> {
        let name = &self.name;
        if self.parameter_types() != former.parameter_types() {
            return Err(Error::unsupported(format!(
                "function {name} exists with as many parameters of other types; overloading by type is not supported"
            )));
        }
        if !or_replace {
            let text = format!("function {name} exists; drop it first, or replace it");
            return Err(Error::already_exists(text).with(Condition::DuplicateFunction).naming(&name));
        }
        let mut pairs = former.parameters.iter().zip(&self.parameters);
        if self.returns.oid != former.returns.oid || pairs.any(|(old, new)| old.name.is_some() && old.name != new.name)
        {
            return Err(bad_function(format!(
                "the result type and the parameter names of function {name} cannot change; drop it first"
            )));
        }
        Ok(())
    }
}

impl ClusterState {
    /// Ordered by schema, name and number of parameters.
    #[must_use]
    pub fn functions(&self) -> &[Arc<Function>] {
        &self.objects.functions
    }

    #[must_use]
    pub fn function(&self, signature: &Signature) -> Option<&Arc<Function>> {
        self.functions().get(self.place_of_function(signature).ok()?)
    }

    #[must_use]
    pub fn functions_version(&self) -> FunctionsVersion {
        let functions = &self.objects.functions;
        FunctionsVersion(if functions.is_empty() { Weak::new() } else { Arc::downgrade(functions) })
    }

    fn place_of_function(&self, signature: &Signature) -> Result<usize, usize> {
        let wanted = (&signature.name, signature.arity);
        self.functions().binary_search_by(|own| (&own.name, own.parameters.len()).cmp(&wanted))
    }

    fn functions_mut(&mut self) -> &mut Vec<Arc<Function>> {
        Arc::make_mut(&mut self.objects_mut().functions)
    }

    pub(super) fn change_functions(&mut self, change: FunctionChange) -> Applied {
        match change {
            FunctionChange::Create { function, or_replace } => self.create_function(*function, or_replace)?,
            FunctionChange::Drop { functions, if_exists, cascade } => {
                if let Some(missing) = functions.iter().find(|own| !if_exists && self.function(own).is_none()) {
                    return Err(no_function(&missing.name));
                }
                if !cascade {
                    self.check_no_callers(&functions)?;
                }
                self.remove_functions(functions);
            }
        }
        Ok(Outcome::Done)
    }

    /// Checks that no function was dropped since a text was bound.
    pub(super) fn check_calls(&self, bindings: &Bindings) -> Result<()> {
        let missing = called(bindings).find(|callee| self.function(callee).is_none());
        missing.map_or(Ok(()), |callee| Err(no_function(&callee.name)))
    }

    fn create_function(&mut self, mut function: Function, or_replace: bool) -> Result<()> {
        function.check()?;
        if !self.has_schema(&function.name.schema) {
            return Err(no_schema(&function.name.schema));
        }
        self.check_calls(&function.bindings)?;
        function.owner = function.owner.filter(|owner| self.has_role(owner));
        match self.place_of_function(&function.signature()) {
            Ok(at) => {
                let former = &self.functions()[at];
                function.check_replaces(former, or_replace)?;
                function.owner.clone_from(&former.owner);
                if function != **former {
                    self.check_new_body(&function)?;
                    self.functions_mut()[at] = Arc::new(function);
                }
            }
            Err(_) if self.functions().len() >= MAX_FUNCTIONS => {
                return Err(too_large(format!("the cluster has reached the limit of {MAX_FUNCTIONS} functions")));
            }
            Err(at) => self.functions_mut().insert(at, Arc::new(function)),
        }
        Ok(())
    }

    fn check_new_body(&self, function: &Function) -> Result<()> {
        let (name, (functions, views)) = (&function.name, self.with_callers([function.signature()].into()));
        if called(&function.bindings).any(|callee| functions.contains(&callee)) {
            return Err(Error::unsupported(format!("function {name} would call itself; recursion is not supported")));
        }
        match views.iter().find(|view| self.view(view).is_none()) {
            Some(stored) => Err(Error::invalid(format!(
                "{stored} stores rows that function {name} has computed; drop it first, or give the new function another name"
            ))
            .with(Condition::HasDependents)),
            None => Ok(()),
        }
    }

    fn check_no_callers(&self, dropped: &BTreeSet<Signature>) -> Result<()> {
        let (functions, views) = self.with_callers(dropped.clone());
        let function = functions.difference(dropped).next().map(|caller| format!("function {}", caller.name));
        match function.or_else(|| views.first().map(|view| format!("view {view}"))) {
            Some(caller) => Err(Error::invalid(format!("{caller} depends on it; drop that first, or write CASCADE"))
                .with(Condition::HasDependents)),
            None => Ok(()),
        }
    }

    /// These functions with those that call them, and the views and datasets whose rows depend on any of them.
    fn with_callers(&self, mut functions: BTreeSet<Signature>) -> (BTreeSet<Signature>, BTreeSet<TableName>) {
        let mut callers: BTreeMap<Signature, Vec<Signature>> = BTreeMap::new();
        for function in self.functions() {
            called(&function.bindings).for_each(|callee| callers.entry(callee).or_default().push(function.signature()));
        }
        let mut open = Vec::from_iter(functions.iter().cloned());
        while let Some(callee) = open.pop() {
            let direct = callers.remove(&callee).unwrap_or_default();
            open.extend(direct.into_iter().filter(|caller| functions.insert(caller.clone())));
        }
        let stored: Vec<_> = self.listed().filter_map(|table| Some((&table.name, table.query()?))).collect();
        let plain = self.views().map(|view| (&view.name, &view.bindings));
        let all = plain.chain(stored.iter().map(|(name, query)| (*name, &query.bindings)));
        let calling = all.filter(|(_, bindings)| called(bindings).any(|callee| functions.contains(&callee)));
        let mut views: BTreeSet<TableName> = calling.map(|(name, _)| name.clone()).collect();
        views.append(&mut self.dependent_views(&views));
        for (name, query) in &stored {
            if !TableName::read_by(query).is_disjoint(&views) {
                views.insert(TableName::clone(name));
            }
        }
        (functions, views)
    }

    /// Also removes the functions and views that call them.
    pub(super) fn remove_functions(&mut self, functions: BTreeSet<Signature>) {
        if functions.is_empty() {
            return;
        }
        let (functions, views) = self.with_callers(functions);
        for view in &views {
            self.remove_any_view(view);
        }
        self.functions_mut().retain(|function| !functions.contains(&function.signature()));
    }

    pub(super) fn set_function_owner(&mut self, signature: &Signature, owner: &str) {
        if let Ok(at) = self.place_of_function(signature) {
            Arc::make_mut(&mut self.functions_mut()[at]).owner = Some(owner.to_owned());
        }
    }

    /// Gives a user's functions to another name or to nobody: a later user of this name must not own them.
    pub(super) fn rename_function_owner(&mut self, user: &str, to: Option<&str>) {
        let is_owned = |function: &Function| function.owner.as_deref() == Some(user);
        if self.functions().iter().any(|function| is_owned(function)) {
            for function in self.functions_mut().iter_mut().filter(|function| is_owned(function)) {
                Arc::make_mut(function).owner = to.map(str::to_owned);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn function(name: &str, arity: usize) -> Function {
        let int = FunctionType { sql: "INT".to_owned(), oid: 23 };
        Function {
            name: TableName { schema: "public".to_owned(), table: name.to_owned() },
            parameters: vec![Parameter { name: None, data_type: int.clone() }; arity],
            returns: int,
            volatility: Volatility::Volatile,
            is_strict: false,
            sql: "SELECT 1".to_owned(),
            bindings: Bindings::new(),
            owner: None,
        }
    }

    #[test]
    fn functions_and_their_parameters_are_limited() {
        let mut state = ClusterState::default();
        let is_too_large = |outcome: Result<()>| outcome.unwrap_err().has_condition(Condition::LimitExceeded);
        assert!(is_too_large(state.create_function(function("wide", 101), false)));
        state.create_function(function("wide", 100), false).unwrap();
        for number in 1..1000 {
            state.create_function(function(&format!("f{number}"), 0), false).unwrap();
        }
        assert!(is_too_large(state.create_function(function("another", 0), false)));
        state.create_function(Function { is_strict: true, ..function("f1", 0) }, true).unwrap();
    }
}
