//! The parameters of lake tables.
use super::*;
use crate::table::source::remote::RemoteKind;

const REST: &str = "iceberg:https://host/api/v1/namespaces/n/tables/t";

fn remote(from: &str, params: &[(&str, &str)]) -> Remote {
    let kind = if from.starts_with("iceberg") { RemoteKind::Iceberg } else { RemoteKind::DeltaLake };
    let params = params.iter().map(|(key, value)| ((*key).to_owned(), Secret::new(*value))).collect();
    Remote { kind, from: from.to_owned(), params }
}

#[test]
fn prefixed_names_configure_the_store() {
    let params = [
        ("delta_lake_aws_region", "eu-west-1"),
        ("delta_lake_aws_endpoint", "s3.example.com"),
        ("delta_lake_aws_access_key_id", "id"),
        ("delta_lake_aws_secret_access_key", "${secrets:KEY}"),
        ("delta_lake_aws_session_token", "${secrets:TOKEN}"),
        ("client_timeout", "5s"),
    ];
    let remote = remote("delta_lake:s3a://b/t", &params);
    assert_eq!(problems(&remote), []);
    let s3 = store_source(&remote, &location(remote.target()).unwrap()).unwrap().s3.unwrap();
    assert_eq!(s3.region.as_deref(), Some("eu-west-1"));
    assert_eq!(s3.endpoint.as_deref(), Some("https://s3.example.com"));
    assert_eq!((s3.key, s3.secret), (Some(Secret::new("id")), Some(Secret::new("${env:KEY}"))));
    assert_eq!(s3.session_token, Some(Secret::new("${env:TOKEN}")));
    assert_eq!(s3.client_timeout.as_deref(), Some("5s"));
}

#[test]
fn a_problem_names_its_parameter() {
    for (from, key, value, is_valid) in [
        ("delta_lake:gs://b/t", "delta_lake_google_service_account", "/key.json", true),
        ("delta_lake:abfs://c/t", "delta_lake_azure_storage_account_key", "${env:K}", true),
        ("delta_lake:abfs://c/t", "delta_lake_azure_storage_account_key", "literal", false),
        ("delta_lake:/t", "delta_lake_aws_region", "r", false),
        ("delta_lake:/t", "client_timeout", "soon", false),
        ("iceberg:s3://b/t", "iceberg_token", "${env:T}", false),
        (REST, "iceberg_s3_endpoint", "${env:E}", true),
        (REST, "client_timeout", "5s", true),
        (REST, "iceberg_token", "literal", false),
        (REST, "iceberg_tokens", "${env:T}", false),
    ] {
        let found: Vec<_> = problems(&remote(from, &[(key, value)])).into_iter().map(|p| p.param).collect();
        assert_eq!(found, if is_valid { Vec::new() } else { vec![Some(key.to_owned())] }, "{key}: {value}");
    }
    for from in ["delta_lake:t", "delta_lake:https://host/t", "iceberg:https://host/t", &REST.replace("host", "u:p@h")]
    {
        assert_eq!(problems(&remote(from, &[])).len(), 1, "{from}");
    }
}

#[test]
fn the_catalogs_of_aws_are_signed_for_their_region() {
    let signed = |host: &str| signing(&remote(&REST.replace("host", host), &[])).unwrap();
    let (service, options) = signed("s3tables.eu-west-1.amazonaws.com").unwrap();
    assert_eq!((service.as_str(), options.region.as_deref()), ("s3tables", Some("eu-west-1")));
    assert!(signed("glue.eu-west-1.amazonaws.com.example").is_none());
}

#[test]
fn a_catalog_url_is_taken_apart() {
    let from = "iceberg:http://127.0.0.1:81/api/v1/main/namespaces/a%1Fb/tables/v1?warehouse=w";
    let catalog = Catalog::of(&remote(from, &[])).unwrap().unwrap();
    assert_eq!((catalog.base.as_str(), catalog.prefix.as_deref()), ("http://127.0.0.1:81/api/v1", Some("main")));
    assert_eq!((catalog.table.as_str(), catalog.warehouse.as_deref()), ("namespaces/a%1Fb/tables/v1", Some("w")));
    assert!(catalog.is_loopback && !Catalog::of(&remote(REST, &[])).unwrap().unwrap().is_loopback);
}
