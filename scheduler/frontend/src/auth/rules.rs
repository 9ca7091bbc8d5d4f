//! Who may call which HTTP route and Flight RPC. One without a row here is for admins only.
//!
//! This is the outer check. The scheduler also authorizes each statement and action.
use ancho_core::identity::Role;

/// What a caller needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// Nothing.
    Public,
    /// Valid credentials.
    Authenticated,
    /// Valid credentials of a user with at least this role.
    Role(Role),
}

const ADMIN: Rule = Rule::Role(Role::Admin);

/// Method, route as the router spells it, and rule. `HEAD` follows `GET`.
/// The router and the OpenAPI document are built from these rows.
pub const HTTP_ROUTES: &[(&str, &str, Rule)] = &[
    ("GET", "/health", Rule::Public),
    ("GET", "/v1/ready", Rule::Public),
    // These two read the credentials themselves.
    ("POST", "/v1/login", Rule::Public),
    ("POST", "/v1/logout", Rule::Public),
    ("GET", "/v1/whoami", Rule::Authenticated),
    ("GET", "/v1/openapi.json", Rule::Public),
    // The console's files hold no data, and include its login form.
    ("GET", "/", Rule::Public),
    ("GET", "/console/{file}", Rule::Public),
    ("POST", "/v1/sql", Rule::Authenticated),
    ("POST", "/v1/queries", Rule::Authenticated),
    ("GET", "/v1/queries", Rule::Authenticated),
    ("GET", "/v1/queries/{id}", Rule::Authenticated),
    ("DELETE", "/v1/queries/{id}", Rule::Authenticated),
    ("GET", "/v1/queries/{id}/results", Rule::Authenticated),
    ("POST", "/v1/queries/{id}/cancel", Rule::Authenticated),
    ("GET", "/v1/queries/{id}/profile", Rule::Authenticated),
    ("POST", "/v1/queries/{id}/kill", Rule::Authenticated),
    ("GET", "/v1/status", Rule::Authenticated),
    ("GET", "/v1/sql/active", Rule::Authenticated),
    ("POST", "/v1/sql/{id}/cancel", Rule::Authenticated),
    ("GET", "/v1/queries/{id}/status", Rule::Authenticated),
    ("GET", "/v1/queries/{id}/results/chunks/{offset}", Rule::Authenticated),
    ("GET", "/v1/cluster", Rule::Authenticated),
    ("GET", "/v1/cluster/usage", Rule::Authenticated),
    ("POST", "/v1/cluster/drain", ADMIN),
    ("POST", "/v1/cluster/undrain", ADMIN),
    ("POST", "/v1/cluster/remove", ADMIN),
    ("POST", "/v1/cluster/add-scheduler", ADMIN),
    ("POST", "/v1/cluster/remove-scheduler", ADMIN),
    ("POST", "/v1/cluster/rebalance", ADMIN),
    ("POST", "/v1/partitions/recover", ADMIN),
    ("GET", "/v1/catalogs", Rule::Authenticated),
    ("GET", "/v1/datasets", Rule::Authenticated),
    ("POST", "/v1/datasets/{name}/cdc", Rule::Authenticated),
    ("PATCH", "/v1/datasets/{name}/acceleration", ADMIN),
    ("POST", "/v1/datasets/{name}/acceleration/refresh", Rule::Authenticated),
    ("DELETE", "/v1/datasets/{name}/acceleration/refresh", Rule::Authenticated),
    ("GET", "/v1/datasets/{name}/acceleration/snapshots", Rule::Authenticated),
    ("POST", "/v1/datasets/{name}/acceleration/snapshots", Rule::Authenticated),
    ("PUT", "/v1/datasets/{name}/acceleration/snapshots/pin", Rule::Authenticated),
    ("DELETE", "/v1/datasets/{name}/acceleration/snapshots/pin", Rule::Authenticated),
    ("POST", "/v1/datasets/{name}/acceleration/snapshots/current", Rule::Authenticated),
    ("POST", "/v1/datasets/{name}/acceleration/snapshots/restore", Rule::Authenticated),
    ("POST", "/v1/datasets/{name}/acceleration/snapshots/verify", Rule::Authenticated),
];

/// The methods of the Flight service and their rules.
pub const FLIGHT_RPCS: &[(&str, Rule)] = &[
    ("Handshake", Rule::Authenticated),
    ("ListFlights", Rule::Authenticated),
    ("GetFlightInfo", Rule::Authenticated),
    ("PollFlightInfo", Rule::Authenticated),
    ("GetSchema", Rule::Authenticated),
    ("DoGet", Rule::Authenticated),
    ("DoPut", Rule::Authenticated),
    ("DoExchange", Rule::Authenticated),
    ("DoAction", Rule::Authenticated),
    ("ListActions", Rule::Authenticated),
];

/// The rule of an HTTP route.
#[must_use]
pub fn of_route(method: &str, route: &str) -> Rule {
    let method = if method == "HEAD" { "GET" } else { method };
    HTTP_ROUTES.iter().find(|row| row.0 == method && row.1 == route).map_or(ADMIN, |row| row.2)
}

/// The rule of a Flight RPC.
#[must_use]
pub fn of_rpc(name: &str) -> Rule {
    FLIGHT_RPCS.iter().find(|row| row.0 == name).map_or(ADMIN, |row| row.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_has_no_row_is_for_admins() {
        assert_eq!(of_route("HEAD", "/health"), Rule::Public);
        assert_eq!([of_route("POST", "/health"), of_route("GET", "/v1/new"), of_rpc("DoNew")], [ADMIN; 3]);
    }
}
