//! Errors that one caller answers in its own words.
use datafusion::error::DataFusionError;
use tonic::Status;

use crate::runtime::error::{Error, ErrorKind};

/// The format that an `EXPLAIN` names, if the error is that the parser does not know it.
#[must_use]
pub fn unknown_explain_format(error: &DataFusionError) -> Option<&str> {
    let DataFusionError::Configuration(text) = error.find_root() else { return None };
    Some(text.strip_prefix("Invalid explain format")?.split_once("Got ")?.1.trim_matches('\''))
}

/// Whether the answer to a call came from a server that speaks HTTP but not gRPC.
#[must_use]
pub fn is_not_grpc(status: &Status) -> bool {
    ["grpc-status header missing", "invalid compression flag"].iter().any(|sign| status.message().contains(sign))
}

/// Whether a join was refused memory. DataFusion names the operator only in the message.
#[must_use]
pub fn is_join_out_of_memory(error: &Error) -> bool {
    let consumers = ["HashJoinInput", "NestedLoopJoin", "CrossJoinExec"];
    error.kind == ErrorKind::Exhausted && consumers.iter().any(|consumer| error.message.contains(consumer))
}

/// Why MongoDB's driver found no server. The cause is only in the message, after the state of the topology.
#[must_use]
pub fn server_selection_cause(message: &str) -> (ErrorKind, &str) {
    let cause = message.rsplit("Kind: ").next().and_then(|cause| cause.split(", labels").next()).unwrap_or_default();
    (if cause.contains("certificate") { ErrorKind::Invalid } else { ErrorKind::Unavailable }, cause)
}

#[cfg(test)]
mod tests {
    use ancho_proto::v1::{ProbeRequest, scheduler_client::SchedulerClient};
    use axum::{Router, http::StatusCode};
    use datafusion::{
        execution::{
            disk_manager::{DiskManagerBuilder, DiskManagerMode},
            runtime_env::RuntimeEnvBuilder,
        },
        prelude::{SessionConfig, SessionContext},
        sql::parser::DFParser,
    };
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn the_parser_names_an_unknown_format() {
        let error = DFParser::parse_sql("EXPLAIN FORMAT json SELECT 1").unwrap_err();
        assert_eq!(unknown_explain_format(&error).map(str::to_lowercase).as_deref(), Some("json"));
        assert_eq!(unknown_explain_format(&DFParser::parse_sql("EXPLAIN").unwrap_err()), None);
    }

    #[tokio::test]
    async fn a_join_is_named_when_it_is_refused_memory() {
        // A nested loop join would spill.
        let no_disk = DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled);
        let runtime = RuntimeEnvBuilder::new().with_disk_manager_builder(no_disk);
        let runtime = runtime.with_memory_limit(1024, 1.0).build_arc().unwrap();
        let context = SessionContext::new_with_config_rt(SessionConfig::new().with_target_partitions(1), runtime);
        for (join, consumer) in [
            ("JOIN range(1000) b USING (value)", "HashJoinInput"),
            ("JOIN range(1000) b ON a.value < b.value", "NestedLoopJoin"),
            ("CROSS JOIN range(1000) b", "CrossJoinExec"),
        ] {
            let query = context.sql(&format!("SELECT * FROM range(1000) a {join}")).await.unwrap();
            let error = Error::from(query.collect().await.unwrap_err());
            assert!(is_join_out_of_memory(&error) && error.message.contains(consumer), "{error}");
            assert!(!is_join_out_of_memory(&Error::invalid(error.message)));
        }
        assert!(!is_join_out_of_memory(&Error::exhausted("the disk is full")));
    }

    #[tokio::test]
    async fn an_http_server_is_told_from_a_grpc_server() {
        for answer in [(StatusCode::NOT_FOUND, ""), (StatusCode::OK, "a web page")] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}", listener.local_addr().unwrap());
            tokio::spawn(axum::serve(listener, Router::new().fallback(async move || answer)).into_future());
            let status = SchedulerClient::connect(url).await.unwrap().probe(ProbeRequest::default()).await.unwrap_err();
            assert!(is_not_grpc(&status), "{status}");
        }
        assert!(!is_not_grpc(&Status::unimplemented("no such method")));
    }
}
