//! Keeps the pages of other sites from using a port through a browser.
use std::{net::SocketAddr, sync::Arc};

use http::Request;
pub use http::uri::Authority;
use url::Host;

use super::error::{Error, Result};

/// The check of one port.
#[derive(Debug, Clone)]
pub struct OriginCheck {
    /// `--allowed-hosts`
    allowed: Arc<[Authority]>,
    checks_host: bool,
}

/// Reads `HOST[:PORT]`.
///
/// # Errors
/// Says what to write.
pub fn parse_host(text: &str) -> Result<Authority, &'static str> {
    let host = text.trim().parse().ok().filter(|_| !text.contains(['@', '*']));
    host.ok_or("write HOST or HOST:PORT, as browsers show it, without a scheme")
}

impl OriginCheck {
    /// Refuses requests that a page of another origin makes.
    #[must_use]
    pub fn new(allowed: &[Authority]) -> Self {
        Self { allowed: allowed.into(), checks_host: false }
    }

    /// For a port without authentication. On loopback it also refuses the names of other sites: their owners can make
    /// them resolve to loopback, which puts their pages into the port's origin.
    #[must_use]
    pub fn open_at(&self, address: SocketAddr) -> Self {
        Self { checks_host: address.ip().to_canonical().is_loopback(), ..self.clone() }
    }

    /// # Errors
    /// `PermissionDenied`, naming the flag.
    pub fn check<B>(&self, request: &Request<B>) -> Result<()> {
        let text = |name: &str| request.headers().get(name).map(|value| value.to_str().unwrap_or_default());
        // HTTP/2 has the host in the URI.
        let host = request.uri().authority().map(Authority::as_str).or_else(|| text("host"));
        if self.checks_host && host.is_some_and(|host| !self.is_own(host)) {
            return Err(refusal("the request is for a host that is not this one"));
        }
        let origin = text("origin").map(|url| url.split_once("://").map_or("", |(_, host)| host));
        let is_accepted = match (text("sec-fetch-site"), origin) {
            // The browser's own verdict also holds behind a proxy that changes the host.
            (Some("same-origin" | "none"), _) | (None, None) => true,
            (_, Some(origin)) if self.allowed.iter().any(|allowed| *allowed == *origin) => true,
            // A link on another site.
            (Some(_), None) => request.method().is_safe(),
            (Some(_), Some(_)) => false,
            (None, Some(origin)) => !origin.is_empty() && host.is_some_and(|host| host.eq_ignore_ascii_case(origin)),
        };
        if is_accepted { Ok(()) } else { Err(refusal("the request comes from a page of another origin")) }
    }

    /// Whether no stranger can decide where this host leads.
    fn is_own(&self, host: &str) -> bool {
        let Ok(host) = host.parse::<Authority>() else { return false };
        match Host::parse(host.host()) {
            Ok(Host::Domain(name)) => {
                let name = name.trim_end_matches('.');
                name.rsplit('.').next() == Some("localhost")
                    || self.allowed.iter().any(|allowed| allowed.host().eq_ignore_ascii_case(name))
            }
            Ok(Host::Ipv4(_) | Host::Ipv6(_)) => true,
            Err(_) => false,
        }
    }
}

fn refusal(reason: &str) -> Error {
    Error::permission_denied(format!("{reason}; if that is your proxy, name its host in --allowed-hosts"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(check: &OriginCheck, method: &str, headers: &[(&str, &str)]) -> bool {
        let request = Request::builder().method(method).uri("/v1/sql");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        check.check(&request.body(()).unwrap()).is_ok()
    }

    #[test]
    fn only_the_own_origin_and_named_ones_pass() {
        let check = OriginCheck::new(&[parse_host("Proxy.example").unwrap()]);
        for (method, site, origin, is_accepted) in [
            ("POST", None, None, true),
            ("POST", None, Some("http://db:8090"), true),
            ("POST", None, Some("http://db:3000"), false),
            ("GET", None, Some("https://other.example"), false),
            ("POST", None, Some("null"), false),
            ("POST", None, Some("https://proxy.example"), true),
            ("POST", None, Some("https://proxy.example:3000"), false),
            ("POST", Some("same-origin"), Some("https://unnamed.example"), true),
            ("POST", Some("cross-site"), Some("http://db:8090"), false),
            ("POST", Some("same-site"), None, false),
            ("GET", Some("cross-site"), None, true),
        ] {
            let given = [("host", Some("db:8090")), ("sec-fetch-site", site), ("origin", origin)];
            let headers: Vec<_> = given.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
            assert_eq!(passes(&check, method, &headers), is_accepted, "{method} {headers:?}");
        }
    }

    #[test]
    fn an_open_port_on_loopback_answers_only_its_own_names() {
        let check = OriginCheck::new(&[parse_host("proxy.example:8443").unwrap()]);
        let local = check.open_at(([127, 0, 0, 1], 8090).into());
        for host in ["localhost", "LOCALHOST.:1", "a.localhost:8090", "127.0.0.1:8090", "[::1]:8090", "proxy.example"] {
            assert!(passes(&local, "GET", &[("host", host)]), "{host}");
        }
        let public = check.open_at(([0, 0, 0, 0], 8090).into());
        for host in ["other.example:8090", "localhost.other.example", "127.0.0.1.other.example", "notlocalhost", ""] {
            let headers = [("host", host), ("sec-fetch-site", "same-origin")];
            assert_eq!([&local, &public, &check].map(|check| passes(check, "GET", &headers)), [false, true, true]);
        }
        assert!(local.check(&Request::get("http://other.example/metrics").body(()).unwrap()).is_err());
        assert!(["https://proxy.example", "*", ""].iter().all(|text| parse_host(text).is_err()));
    }
}
