//! Tests of the names and parameters of MySQL sources.
use super::*;
use crate::table::source::remote::RemoteKind;

fn remote(target: &str, params: &[(&str, &str)]) -> Remote {
    let params = params.iter().map(|(key, value)| ((*key).to_owned(), Secret::new(*value))).collect();
    Remote { kind: RemoteKind::Mysql, from: format!("mysql:{target}"), params }
}

fn with_url(url: &str, more: (&str, &str)) -> Result<ConnectOptions> {
    ConnectOptions::resolve_with(&remote("t", &[(CONNECTION_STRING, "${env:URL}"), more]), &|_| Some(url.to_owned()))
}

#[test]
fn names_keep_their_case_and_may_be_quoted() {
    let name = |target: &str| table_name(&remote(target, &[])).ok();
    assert_eq!(name("Orders"), Some((None, "Orders".to_owned())));
    assert_eq!(name(r#""a.""b".`c``"@`"#), Some((Some(r#"a."b"#.to_owned()), r#"c`"@"#.to_owned())));
    for target in ["", "a.", ".a", "a.b.c", "`a", "``", "user@host/db", "`a\0`"] {
        assert_eq!(name(target), None, "{target}");
    }
}

#[test]
fn keys_override_the_connection_string() {
    let url = "mysql://ann:p%40ss@[::1]:3307/shop?ssl-mode=PREFERRED&ssl-ca=ca.pem";
    let options = with_url(url, ("mysql_user", "bob")).unwrap();
    assert_eq!((options.host.as_str(), options.port, options.user.as_str()), ("::1", 3307, "bob"));
    assert_eq!((options.database.as_deref(), options.password.as_deref()), (Some("shop"), Some("p@ss")));
    assert_eq!((options.ssl_mode, options.root_certificate.as_deref()), (SslMode::Preferred, Some("ca.pem")));
    assert!(!format!("{options:?}").contains("p@ss"));
    assert_eq!(with_url(url, ("mysql_sslmode", "VERIFY_CA")).unwrap().ssl_mode, SslMode::VerifyCa);
    assert_eq!(with_url("mysql://localhost", ("mysql_time_zone", "UTC")).unwrap(), ConnectOptions::defaults());
}

#[test]
fn a_bad_connection_string_is_not_quoted() {
    for url in ["hunter2", "mysql://a:1/hunter2@db", "mysql://a:1#hunter2@db", "mysql://db?socket=hunter2"] {
        let error = with_url(url, ("mysql_db", "shop")).unwrap_err();
        assert!(error.message.contains(CONNECTION_STRING) && !error.message.contains("hunter2"), "{error}");
    }
}

#[test]
fn secrets_must_be_references_and_values_valid() {
    for (key, value, accepted) in [
        (PASSWORD, "${secrets:P}", true),
        (PASSWORD, "hunter2", false),
        (CONNECTION_STRING, "${secrets:URL}", true),
        (CONNECTION_STRING, "mysql://${env:U}:${secrets:P}@db:3306/shop", true),
        (CONNECTION_STRING, "mysql://${env:U}:1@db/shop", false),
        (CONNECTION_STRING, "mysql://ann:hunter2${env:P}@db/shop", false),
        ("mysql_tcp_port", "${env:PORT}", true),
        ("mysql_tcp_port", "0", false),
        ("mysql_host", "/run/db.sock", false),
        ("mysql_sslmode", "maybe", false),
        ("mysql_time_zone", "+02:00", false),
        ("mysql_zero_date_behavior", "round", false),
        ("mysql_parallel_reads", "257", false),
        ("mysql_pool_max", "10", true),
        ("mysql_socket", "${env:S}", false),
    ] {
        let found = problems(&remote("t", &[(key, value)]));
        assert_eq!(found.is_empty(), accepted, "{key}: {value}");
        assert!(found.iter().all(|it| it.param.as_deref() == Some(key) && !it.message.contains("hunter2")));
    }
}
