//! Refuses the secrets in the URLs of a spec, whichever connector would take them. Stored definitions are not checked.
use serde_norway::Value;

use crate::table::{
    fields::{KeyPath, Problems},
    source::Secret,
};

/// Checks `value` if it says how a source or a store is reached, and else looks for such keys in it.
pub(super) fn check(path: &KeyPath, value: &Value, is_address: bool, problems: &mut Problems) {
    match value {
        Value::String(text) if is_address && !problems.has(path) => {
            if let Err(message) = Secret::new(text).check_urls() {
                problems.add(path, message);
            }
        }
        Value::Sequence(items) => {
            for (position, item) in items.iter().enumerate() {
                check(&path.index(position), item, is_address, problems);
            }
        }
        Value::Mapping(entries) => {
            let has_password = !value["params"]["http_password"].is_null();
            for (key, value) in entries {
                let key = key.as_str().unwrap_or_default();
                // A user who has a password is no token. The empty password says so.
                let named = value.as_str().filter(|_| key == "from" && has_password);
                let named = named.map(|url| Value::String(url.replacen('@', ":@", 1)));
                let value = named.as_ref().unwrap_or(value);
                let is_address = is_address || ["from", "location"].contains(&key) || key.ends_with("params");
                check(&path.key(key), value, is_address, problems);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use crate::spec::{ClusterSpec, DatasetSpec};

    fn parse(dataset: &str) -> Result<DatasetSpec, String> {
        match ClusterSpec::parse(&format!("datasets: [{{name: t, {dataset}}}]")) {
            Ok(mut spec) => Ok(spec.datasets.remove(0)),
            Err(problems) => Err(problems.iter().map(ToString::to_string).collect()),
        }
    }

    #[test]
    fn a_secret_in_a_url_must_be_a_reference() {
        for (dataset, key) in [
            ("from: 'http://127.0.0.1:1/y.csv?token=hunter2'", "from"),
            ("from: 'http://127.0.0.1:1/v1?a=${env:A}&api_key=hunter2'", "from"),
            ("from: 'http://hunter2@127.0.0.1:1/y.csv'", "from"),
            ("from: 'abfss://c@a.dfs.core.windows.net/y.csv?sig=hunter2'", "from"),
            ("from: 's3://b/y.csv', params: {s3_endpoint: 'http://127.0.0.1:1?key=hunter2'}", "params.s3_endpoint"),
        ] {
            let told = parse(dataset).unwrap_err();
            assert!(told.contains(&format!("datasets[0].{key}: a secret in a URL")), "{dataset}: {told}");
            assert!(!told.contains("hunter2"), "{told}");
        }
        parse("from: 'http://ann@127.0.0.1:1/y.csv', params: {http_password: '${env:P}'}").unwrap();
        for query in ["page=1", "token=${env:T}", "token=${ secrets:T }&a=b", "${secrets:QUERY}"] {
            parse(&format!("from: 'http://127.0.0.1:1/y.csv?{query}', description: 'see a://b?key=c'")).unwrap();
        }
    }

    #[test]
    fn a_stored_definition_keeps_its_secret() {
        let definition = parse("from: 'http://127.0.0.1:1/y.csv?token=${env:T}'").unwrap().definition();
        let stored = DatasetSpec::from_definition(&definition.replace("${env:T}", "abc")).unwrap();
        let remote = stored.source.remote().unwrap();
        assert!(remote.from.ends_with("?token=abc") && remote.problems().is_empty());
    }
}
