//! Tests of the parameters of HTTP sources and of the requests that they allow.
use super::*;
use crate::table::source::remote::RemoteKind;

const BASE: &str = "http://127.0.0.1:1/v1/?key=k";

fn remote(params: &[(&str, &str)]) -> Remote {
    let params = params.iter().map(|(key, value)| ((*key).to_owned(), Secret::new(*value))).collect();
    Remote { kind: RemoteKind::Http, from: BASE.to_owned(), params }
}

fn request(path: &str, query: &str, body: &str) -> Request {
    Request { path: path.to_owned(), query: query.to_owned(), body: body.to_owned() }
}

#[test]
fn a_problem_names_its_parameter_and_no_secret() {
    for (key, value) in [
        ("http_password", "hunter2"),
        ("http_password", "${env:WITHOUT_USER}"),
        ("http_headers", "X-Api-Key: hunter2"),
        ("http_headers", "hunter2"),
        ("http_headers", "Range: bytes=0-1"),
        ("http_port", "70000"),
        ("client_timeout", "0s"),
        ("retry_jitter", "NaN"),
        ("allowed_request_paths", "users"),
        ("allowed_request_paths", "/a/../b"),
        ("max_request_body_bytes", "65537"),
        ("health_probe", "//other"),
        ("csv_delimiter", ";"),
    ] {
        let found = problems(&remote(&[(key, value)]));
        assert!(found.len() == 1 && found[0].param.as_deref() == Some(key), "{key}: {found:?}");
        assert!(!found[0].message.contains("hunter2"), "{found:?}");
    }
}

#[test]
fn headers_are_split_only_before_a_name() {
    let text = "Content-Type: text/html; charset=utf-8, Accept:a/b, c/d;X-Token: Bearer ${secrets:PATH};";
    let headers = Options::of(&remote(&[("http_headers", text)])).unwrap().headers.resolve().unwrap();
    assert_eq!(headers.len(), 3);
    assert_eq!(headers["content-type"], "text/html; charset=utf-8");
    assert_eq!(headers["accept"], "a/b, c/d");
    assert_eq!(headers["x-token"], format!("Bearer {}", std::env::var("PATH").unwrap()));
}

#[test]
fn a_request_stays_below_the_base_url() {
    let base = Url::parse(BASE).unwrap();
    let url = request("/a b/@x", "q=1#2", "").url(&base).unwrap();
    assert_eq!(url.as_str(), "http://127.0.0.1:1/v1/a%20b/@x?key=k&q=1%232");
    assert_eq!(Request::default().url(&base).unwrap(), base);
    for path in
        ["a", "//other", "/../a", "/%2e%2E/a", "/%252e%252e", "/a%2f..%2f..", "/..;/a", "/\\a", "/.\t./a", "/a?b"]
    {
        assert!(request(path, "", "").url(&base).is_err(), "{path}");
    }
    assert!(request("", "a=1&k%65y=mine", "").url(&base).is_err());
}

#[test]
fn only_allowed_requests_pass() {
    let open = [
        ("allowed_request_paths", "/shows/*, /api/**"),
        ("request_query_filters", "enabled"),
        ("request_body_filters", "enabled"),
        ("max_request_query_length", "3"),
        ("max_request_body_bytes", "2"),
        ("max_requests_per_scan", "2"),
    ];
    let rules = |params: &[(&str, &str)]| Options::of(&remote(params)).unwrap().requests;
    let (open, closed) = (rules(&open), rules(&[]));
    open.check(&[request("/shows/1", "a=1", "{}"), request("/api/v1/users", "", "")]).unwrap();
    closed.check(&[Request::default()]).unwrap();
    for (rules, requests, key) in [
        (&open, vec![request("/shows/1/cast", "", "")], "allowed_request_paths"),
        (&open, vec![request("/shows/1%2Fcast", "", "")], "allowed_request_paths"),
        (&open, vec![request("", "a=12", "")], "max_request_query_length"),
        (&open, vec![request("", "", "{ }")], "max_request_body_bytes"),
        (&open, vec![Request::default(); 3], "max_requests_per_scan"),
        (&closed, vec![request("/a", "", "")], "allowed_request_paths"),
        (&closed, vec![request("", "a", "")], "request_query_filters"),
        (&closed, vec![request("", "", "a")], "request_body_filters"),
    ] {
        let error = rules.check(&requests).unwrap_err();
        assert!(error.message.contains(key), "{key}: {error}");
    }
}

#[test]
fn delays_grow_until_a_limit_is_reached() {
    let zero = Duration::ZERO;
    let retries = |params: &[(&str, &str)]| Options::of(&remote(params)).unwrap().retries;
    for (method, expected) in [("fibonacci", [1, 1, 2, 3]), ("linear", [1, 2, 3, 4]), ("exponential", [1, 2, 4, 8])] {
        let retries = retries(&[("retry_backoff_method", method), ("max_retries", "4")]);
        let delays: Vec<Duration> = (0..).map_while(|done| retries.delay(done, zero, zero, 0.5)).collect();
        assert_eq!(delays, expected.map(|tenths: u64| Duration::from_millis(100 * tenths)), "{method}");
    }
    let (retries, second) = (retries(&[("retry_jitter", "1"), ("retry_max_duration", "2s")]), Duration::from_secs(1));
    assert_eq!(retries.delay(0, zero, zero, 0.0), Some(zero));
    assert_eq!(retries.delay(0, zero, second, 0.0), Some(second));
    assert_eq!(retries.delay(0, 2 * second, zero, 0.5), None);
}
