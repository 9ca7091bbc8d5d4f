//! Counts a store's HTTP requests as its provider bills them: each retry, each part and each page of a listing.
use ancho_macros::async_trait;
use http::Method;
use metrics::{Unit, counter, describe_counter};
use object_store::{
    ClientOptions,
    client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService},
};

const REQUESTS: &str = "ancho_store_requests_total";
const BYTES: &str = "ancho_store_bytes_total";

/// Connects clients whose requests are counted.
#[derive(Debug)]
pub(crate) struct Counted<C>(pub(crate) C);

impl<C: HttpConnector> HttpConnector for Counted<C> {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        describe_counter!(REQUESTS, "Requests to the object stores of journals, snapshots and cold tiers");
        describe_counter!(BYTES, Unit::Bytes, "Bytes of objects that were sent to these stores, and asked of them");
        Ok(HttpClient::new(Service(self.0.connect(options)?)))
    }
}

#[derive(Debug)]
struct Service(HttpClient);

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let operation = operation(request.method(), request.uri().query().unwrap_or_default());
        counter!(REQUESTS, "operation" => operation).increment(1);
        if request.method() == Method::PUT {
            counter!(BYTES, "direction" => "sent").increment(request.body().content_length() as u64);
        }
        let response = self.0.execute(request).await?;
        if operation == "get" && response.status().is_success() {
            let length = response.headers().get(http::header::CONTENT_LENGTH);
            let length = length.and_then(|length| length.to_str().ok()?.parse().ok());
            counter!(BYTES, "direction" => "received").increment(length.unwrap_or(0));
        }
        Ok(response)
    }
}

fn operation(method: &Method, query: &str) -> &'static str {
    let has = |pairs: [&str; 2]| query.split('&').any(|pair| pairs.contains(&pair));
    match *method {
        Method::GET if has(["list-type=2", "comp=list"]) => "list",
        Method::GET => "get",
        Method::HEAD => "head",
        Method::POST if has(["delete", "comp=batch"]) => "delete",
        Method::DELETE => "delete",
        _ => "put",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_of_s3_and_azure_are_told_apart() {
        for (method, query, expected) in [
            (Method::GET, "", "get"),
            (Method::GET, "prefix=list-type=2", "get"),
            (Method::GET, "list-type=2&prefix=a", "list"),
            (Method::GET, "restype=container&comp=list", "list"),
            (Method::HEAD, "", "head"),
            (Method::POST, "delete", "delete"),
            (Method::POST, "restype=container&comp=batch", "delete"),
            (Method::DELETE, "uploadId=1", "delete"),
            (Method::POST, "uploads=", "put"),
            (Method::PUT, "partNumber=1&uploadId=1", "put"),
        ] {
            assert_eq!(operation(&method, query), expected, "{method} {query}");
        }
    }
}
