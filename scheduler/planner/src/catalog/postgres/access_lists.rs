//! Functions over access lists, whose items are text such as `ann=arw/bob`.
use ancho_core::error::{Condition, Error, Result};

use super::{
    lookups::{self, Class},
    model::{Catalog, quote_ident},
    value::Value,
};

/// What gives the columns of `aclexplode`, each as a list.
pub(super) const EXPLODED: [&str; 4] =
    ["ancho_acl_grantors", "ancho_acl_grantees", "ancho_acl_privileges", "ancho_acl_options"];

pub(super) const PRIVILEGES: [(char, &str); 14] = [
    ('a', "INSERT"),
    ('r', "SELECT"),
    ('w', "UPDATE"),
    ('d', "DELETE"),
    ('D', "TRUNCATE"),
    ('x', "REFERENCES"),
    ('t', "TRIGGER"),
    ('X', "EXECUTE"),
    ('U', "USAGE"),
    ('C', "CREATE"),
    ('T', "TEMPORARY"),
    ('c', "CONNECT"),
    ('s', "SET"),
    ('A', "ALTER SYSTEM"),
];

/// `acldefault(kind, owner)`: the list that NULL stands for.
pub(super) fn default(catalog: &Catalog, arguments: &[Value]) -> Result<Value> {
    let (of_everyone, of_owner) = match arguments[0].text().unwrap_or_default() {
        "c" => ("", ""),
        "r" => ("", "arwdDxt"),
        "s" => ("", "rwU"),
        "d" => ("Tc", "CTc"),
        "f" => ("X", "X"),
        "l" | "T" => ("U", "U"),
        "L" => ("", "rw"),
        "n" => ("", "UC"),
        "p" => ("", "sA"),
        "t" => ("", "C"),
        "F" | "S" => ("", "U"),
        other => return Err(Error::invalid(format!("{other:?} is no kind of object")).with(Condition::BadArgument)),
    };
    let oid = arguments[1].oid().unwrap_or_default();
    let owner = catalog.role_name(oid).map_or_else(|| oid.to_string(), |name| quote_ident(name));
    let items = [("", of_everyone), (owner.as_str(), of_owner)].into_iter().filter(|(_, held)| !held.is_empty());
    Ok(Vec::from_iter(items.map(|(grantee, held)| format!("{grantee}={held}/{owner}"))).into())
}

/// The column of `aclexplode` at this position.
pub(super) fn exploded(catalog: &Catalog, list: &Value, column: usize) -> Result<Value> {
    let role = |name: &str| Value::from(lookups::find(catalog, Class::Role, &name.into()).unwrap_or(0));
    let mut values = Vec::new();
    for item in list.items().iter().filter_map(Value::text) {
        let mut is_quoted = false;
        let parts = Vec::from_iter(item.split(|letter: char| {
            is_quoted ^= letter == '"';
            !is_quoted && matches!(letter, '=' | '/')
        }));
        let [grantee, held, grantor] = parts.as_slice() else {
            return Err(Error::invalid(format!("{item:?} is no item of an access list")).with(Condition::BadArgument));
        };
        for (letter, name) in PRIVILEGES.into_iter().filter(|(letter, _)| held.contains(*letter)) {
            values.push(match column {
                0 => role(grantor),
                1 => role(grantee),
                2 => name.into(),
                _ => held.contains(&format!("{letter}*")).into(),
            });
        }
    }
    Ok(Value::List(values))
}
