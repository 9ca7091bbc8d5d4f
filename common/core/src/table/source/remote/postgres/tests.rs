//! Tests of names, parameters and connection strings.
use super::*;
use crate::table::source::{Secret, remote::RemoteKind};

fn remote(target: &str, params: &[(&str, &str)]) -> Remote {
    let params = params.iter().map(|(key, value)| ((*key).to_owned(), Secret::new(*value))).collect();
    Remote { kind: RemoteKind::Postgres, from: format!("postgres:{target}"), params }
}

fn connecting(text: &str) -> Result<ConnectOptions> {
    let remote = remote("t", &[(CONNECTION_STRING, "${env:URL}"), ("pg_port", "6432")]);
    ConnectOptions::resolve_with(&remote, &|_| Some(text.to_owned()))
}

#[test]
fn names_are_folded_unless_quoted() {
    assert_eq!(table_name(&remote("Public.Orders", &[])).unwrap(), ["public", "orders"]);
    assert_eq!(table_name(&remote("\"A.b\".\"c\"\"; --\"", &[])).unwrap(), ["A.b", "c\"; --"]);
    for target in ["", "a.", "a.b.c.d", "\"a", "//user:secret@host/db", "\"a\0\""] {
        assert!(table_name(&remote(target, &[])).is_err(), "{target}");
    }
}

#[test]
fn both_forms_of_connection_strings_are_read_and_keys_override_them() {
    let expected = ConnectOptions {
        host: "::1".to_owned(),
        port: 6432,
        database: "shop".to_owned(),
        user: "a b".to_owned(),
        password: Some("p'@/".to_owned()),
        ssl_mode: SslMode::VerifyCa,
        connect_timeout: Duration::from_secs(3),
        ..ConnectOptions::defaults()
    };
    for text in [
        "postgresql://a%20b:p'%40%2F@[::1]:1/shop?sslmode=verify-ca&connect_timeout=3",
        "postgres://a%20b:p'%40%2F@[::1]/shop?sslmode=verify-ca&connect_timeout=3",
        "host=::1 port = 1 dbname=shop user='a b' password='p\\'@/' sslmode=verify-ca connect_timeout=3",
    ] {
        assert_eq!(connecting(text).unwrap(), expected, "{text}");
    }
    let plain = connecting("user=reader").unwrap();
    assert_eq!((plain.database.as_str(), plain.ssl_mode, plain.password), ("reader", SslMode::VerifyFull, None));
}

#[test]
fn no_error_or_debug_output_shows_a_password() {
    for text in ["", "hunter2", "password=a hunter2=b", "password='hunter2", "postgres://u:1/hunter2@h", "port=hunter2"]
    {
        let error = connecting(text).unwrap_err();
        assert!(error.message.contains(CONNECTION_STRING) && !error.message.contains("hunter2"), "{error}");
    }
    assert!(!format!("{:?}", connecting("password=hunter2").unwrap()).contains("hunter2"));
}

#[test]
fn bad_parameters_are_named() {
    let good = [("pg_port", "${env:PORT}"), ("pg_pass", "${secrets:P}"), ("pg_replication_slot", "s")];
    assert_eq!(problems(&remote("t", &good)), []);
    for (key, value) in [
        ("pg_port", "0"),
        ("pg_pass", "hunter2"),
        (CONNECTION_STRING, "host=db"),
        ("pg_sslmode", "allow"),
        ("pg_host", "/run/postgresql"),
        ("pg_db", "${vault:X}"),
        ("connection_pool_size", "many"),
        ("pg_hots", "db"),
    ] {
        let named: Vec<_> = problems(&remote("t", &[(key, value)])).into_iter().map(|problem| problem.param).collect();
        assert_eq!(named, [Some(key.to_owned())]);
    }
}

#[test]
fn settings_of_hosted_services_are_accepted_or_named() {
    let mut options = ConnectOptions::defaults();
    for (setting, value) in [("channel_binding", "prefer"), ("gssencmode", "disable"), ("target_session_attrs", "any")]
    {
        assert_eq!(options.set(setting, value), Ok(()));
    }
    for (setting, value) in
        [("channel_binding", "always"), ("target_session_attrs", "primary"), ("gssencmode", "require")]
    {
        assert!(options.set(setting, value).unwrap_err().contains(setting));
    }
}
