//! The objects that an S3 event notification names: sent directly, through SNS or through EventBridge. Pure.
use percent_encoding::percent_decode_str;
use serde_json::Value;

/// An object in S3.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct S3Object {
    /// The name of its bucket.
    pub bucket: String,
    /// Its whole key.
    pub key: String,
}

/// The objects that a message may be about; none if it is no S3 event.
///
/// S3 form-encodes the keys in its events, but not every sender does, so a key is listed in both readings.
#[must_use]
pub fn changed_objects(message: &str) -> Vec<S3Object> {
    let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
    let message = parse(message);
    // SNS has the event as text.
    let event = message["Message"].as_str().map(parse).unwrap_or(message);
    let records = event["Records"].as_array().into_iter().flatten().map(|record| &record["s3"]);
    let mut objects = Vec::new();
    for entity in records.chain([&event["detail"]]) {
        let (Some(bucket), Some(key)) = (entity["bucket"]["name"].as_str(), entity["object"]["key"].as_str()) else {
            continue;
        };
        let decoded = percent_decode_str(&key.replace('+', " ")).decode_utf8_lossy().into_owned();
        let undecoded = (decoded != key).then(|| key.to_owned());
        objects.extend([decoded].into_iter().chain(undecoded).map(|key| S3Object { bucket: bucket.to_owned(), key }));
    }
    objects
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn paths(message: &Value) -> Vec<String> {
        changed_objects(&message.to_string()).iter().map(|found| format!("{}/{}", found.bucket, found.key)).collect()
    }

    #[test]
    fn events_name_their_objects_however_they_are_wrapped() {
        let entity = |key: &str| json!({ "bucket": { "name": "b" }, "object": { "key": key } });
        let direct = json!({ "Records": [{ "s3": entity("x") }, { "s3": entity("a+b/dataset%3Dt") }] });
        let bridged = json!({ "detail-type": "Object Created", "detail": entity("dataset=t") });
        for (event, expected) in
            [(direct, vec!["b/x", "b/a b/dataset=t", "b/a+b/dataset%3Dt"]), (bridged, vec!["b/dataset=t"])]
        {
            assert_eq!(paths(&event), expected);
            assert_eq!(paths(&json!({ "Type": "Notification", "Message": event.to_string() })), expected);
        }
    }

    #[test]
    fn other_messages_name_nothing() {
        for message in ["", "text", "[1]", r#"{"Event": "s3:TestEvent"}"#, r#"{"Records": [{"s3": 1}], "detail": []}"#]
        {
            assert!(changed_objects(message).is_empty(), "{message}");
        }
    }
}
