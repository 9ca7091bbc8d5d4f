//! `ALTER TABLE … SET (option = value)`.
use std::collections::BTreeMap;

use ancho_control::state::{ClusterState, Command, Table, adjusted};
use ancho_core::{
    error::{Error, Result},
    release::ClusterVersion,
    table_options::{Alter, OptionSpec, TIME_COLUMN, check_table_option},
};
use ancho_planner::catalog::aggregates::check_filters;
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::ast::{Spanned, SqlOption},
};

use crate::{
    statements::{ddl, positions},
    write::key_rule,
};

/// What to propose; nothing if the table has these options.
pub(super) fn command(session: &SessionState, table: &Table, options: &[SqlOption]) -> Result<Option<Command>> {
    positions::checked(options, Spanned::span, |some| set_options(session, table, some))
}

/// The options of a copy of the table, if the statement changes its time column: partitions are created with that.
pub(super) fn with_new_time_column(
    state: &ClusterState,
    table: &Table,
    options: &[SqlOption],
) -> Option<BTreeMap<String, String>> {
    let column = ddl::options(options.to_vec()).ok()?.remove(TIME_COLUMN)?;
    let column = Some(column).filter(|column| !column.eq_ignore_ascii_case("default"));
    let mut params = table.params.clone();
    if params.remove(TIME_COLUMN) == column || state.cluster_version() < ClusterVersion::V5 {
        return None;
    }
    params.extend(column.map(|column| (TIME_COLUMN.to_owned(), column)));
    key_rule::imply(state, &mut params);
    Some(params)
}

fn set_options(session: &SessionState, table: &Table, options: &[SqlOption]) -> Result<Option<Command>> {
    if table.dataset.is_some() {
        return Err(Error::unsupported(format!(
            "the parameters of table {} are those of its spec; apply that",
            table.name
        )));
    }
    let mut params = table.params.clone();
    for (name, value) in ddl::options(options.to_vec())? {
        // The other spelling says the same.
        if let Some(option) = OptionSpec::find(&name).filter(|option| option.alter == Alter::Allowed) {
            params.retain(|stored, _| !option.names.contains(&stored.as_str()));
        }
        if value.eq_ignore_ascii_case("default") {
            params.remove(&name);
        } else {
            check_table_option(&name, &value)
                .map_err(|problem| Error::invalid(format!("table option {name}: {problem}")).with_parser_position())?;
            params.insert(name, value);
        }
    }
    check_filters(session, &table.schema.0, &params)?;
    adjusted(table, params, None)
}
