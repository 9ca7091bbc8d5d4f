//! DynamoDB tables and streams.
mod full;
mod shards;

use anyhow::Result;
use axum::{Router, http::HeaderMap};
use tokio::net::TcpListener;

/// Returns the URL.
async fn serve(routes: Router) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, routes).into_future());
    Ok(url)
}

fn action(headers: &HeaderMap) -> &str {
    headers["x-amz-target"].to_str().unwrap_or_default().rsplit('.').next().unwrap_or_default()
}
