//! Passwords, tokens and API keys, over Flight SQL and HTTP.
use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use ancho_core::{error::ErrorKind, identity::Secret, rpc};
use ancho_executor::{Executor, ExecutorHandle, ExecutorOptions};
use ancho_integration::{
    client::{Client, first_column},
    ports::free_port,
    run,
};
use ancho_scheduler::{Scheduler, SchedulerHandle, SchedulerOptions, authentication::AuthOptions};
use anyhow::{Context, Result};
use arrow_flight::sql::client::FlightSqlServiceClient;
use futures::future::try_join_all;
use reqwest::{RequestBuilder, StatusCode};
use serde_json::{Value, json};
use tempfile::TempDir;

const ADMIN_PASSWORD: &str = "admin: pässword";

/// Schedulers with authentication, and one executor.
struct Secured {
    options: Vec<SchedulerOptions>,
    schedulers: Vec<SchedulerHandle>,
    executor: ExecutorHandle,
    http: reqwest::Client,
    _dir: TempDir,
}

async fn start_schedulers(options: &[SchedulerOptions]) -> Result<Vec<SchedulerHandle>> {
    let auth =
        AuthOptions { admin_password: Some(Secret::new(ADMIN_PASSWORD)), login_failures: 2, ..AuthOptions::default() };
    let start = |one: &SchedulerOptions| Scheduler::start(SchedulerOptions { auth: Some(auth.clone()), ..one.clone() });
    let schedulers = try_join_all(options.iter().map(start)).await?;
    try_join_all(schedulers.iter().map(|scheduler| scheduler.node().wait_ready(Duration::from_secs(60)))).await?;
    Ok(schedulers)
}

impl Secured {
    async fn start(schedulers: u64) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let mut addresses = BTreeMap::new();
        for id in 1..=schedulers {
            addresses.insert(id, SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()?)));
        }
        let peers: BTreeMap<u64, String> = addresses.iter().map(|(id, at)| (*id, format!("http://{at}"))).collect();
        let options = addresses.into_iter().map(|(id, internal)| SchedulerOptions {
            node_id: Some(id),
            internal,
            peers: peers.clone(),
            ..SchedulerOptions::new(dir.path().join(id.to_string()))
        });
        let options: Vec<SchedulerOptions> = options.collect();
        let schedulers = start_schedulers(&options).await?;
        let urls: Vec<String> = peers.into_values().collect();
        let executor = Executor::start(ExecutorOptions::new(dir.path().join("executor"), urls)).await?;
        let mut state = schedulers[0].node().watch();
        let has_executor = state.wait_for(|state| state.live_executors().next().is_some());
        tokio::time::timeout(Duration::from_secs(60), has_executor).await??;
        Ok(Self { options, schedulers, executor, http: reqwest::Client::builder().no_proxy().build()?, _dir: dir })
    }

    fn client(&self, scheduler: usize, bearer: &str) -> Result<Client> {
        let client = Client::new(&format!("grpc://{}", self.schedulers[scheduler].flight_addr()))?;
        Ok(client.with_header("authorization", &format!("Bearer {bearer}"))?)
    }

    /// The token of a Flight handshake.
    async fn handshake(&self, scheduler: usize, user: &str, password: &str) -> Result<String> {
        let channel = rpc::channel(&format!("http://{}", self.schedulers[scheduler].flight_addr()))?;
        let mut client = FlightSqlServiceClient::new(channel);
        client.handshake(user, password).await?;
        client.token().cloned().context("no token")
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.schedulers[0].http_addr().unwrap())
    }

    fn whoami(&self) -> RequestBuilder {
        self.http.get(self.url("/v1/whoami"))
    }

    async fn stop(self) {
        self.executor.shutdown().await;
        for scheduler in self.schedulers {
            scheduler.shutdown().await;
        }
    }
}

async fn send(request: RequestBuilder) -> Result<(StatusCode, Value)> {
    let response = request.send().await?;
    Ok((response.status(), serde_json::from_slice(&response.bytes().await?).unwrap_or_default()))
}

async fn refusal(client: &Client, sql: &str) -> Option<ErrorKind> {
    client.update(sql).await.err().map(|failure| failure.kind())
}

#[test]
fn credentials_work_until_they_are_changed_or_dropped() {
    run(async {
        let cluster = Secured::start(1).await?;
        assert_eq!(send(cluster.http.get(cluster.url("/health"))).await?.0, StatusCode::OK);
        for path in ["/v1/cluster", "/v1/no-such-path"] {
            assert_eq!(send(cluster.http.get(cluster.url(path))).await?.0, StatusCode::UNAUTHORIZED, "{path}");
        }
        assert_eq!(refusal(&cluster.client(0, "guess")?, "DROP USER ann").await, Some(ErrorKind::Unauthenticated));

        let admin = cluster.client(0, &cluster.handshake(0, "admin", ADMIN_PASSWORD).await?)?;
        admin.update("CREATE USER ann PASSWORD 'first' ROLE read").await?;
        let token = cluster.handshake(0, "ann", "first").await?;
        let ann = cluster.client(0, &token)?;
        let key = first_column(&ann.query("CREATE API KEY etl EXPIRES IN '1 day'").await?)?.remove(0);
        let keys = admin.query("SELECT key_name || ' of ' || user_name FROM system.api_keys").await?;
        assert_eq!(first_column(&keys)?, ["etl of ann"]);
        for sql in ["ALTER USER ann ROLE admin", "CREATE USER bob", "ALTER USER admin PASSWORD 'mine'"] {
            assert_eq!(refusal(&ann, sql).await, Some(ErrorKind::PermissionDenied), "{sql}");
        }
        let by_key = cluster.client(0, &key)?;
        assert_eq!(refusal(&by_key, "ALTER USER ann PASSWORD 'x'").await, Some(ErrorKind::PermissionDenied));

        admin.update("ALTER USER ann ROLE write").await?;
        let as_ann = (StatusCode::OK, json!({ "user": "ann", "role": "write", "authenticated": true }));
        let all_ways = || {
            let by_password = cluster.whoami().basic_auth("ann", Some("first"));
            try_join_all(
                [cluster.whoami().bearer_auth(&token), by_password, cluster.whoami().header("x-api-key", &key)]
                    .map(send),
            )
        };
        assert_eq!(all_ways().await?, [as_ann.clone(), as_ann.clone(), as_ann]);

        ann.update("ALTER USER CURRENT_USER PASSWORD 'second'").await?;
        let statuses: Vec<u16> = all_ways().await?.iter().map(|(status, _)| status.as_u16()).collect();
        assert_eq!(statuses, [401, 401, 200]);

        admin.update("DROP USER ann").await?;
        admin.update("CREATE USER ann ROLE admin").await?;
        assert_eq!(refusal(&ann, "CREATE USER bob").await, Some(ErrorKind::Unauthenticated));
        assert!(refusal(&by_key, "CREATE USER bob").await.is_some());
        assert_eq!(
            first_column(&admin.query("SELECT user_name FROM system.users ORDER BY 1").await?)?,
            ["admin", "ann"]
        );
        cluster.stop().await;
        Ok(())
    });
}

mod full {
    use ancho_integration::wait::wait_until;

    use super::*;

    #[test]
    fn tokens_work_on_every_scheduler_and_after_a_restart() {
        run(async {
            let mut cluster = Secured::start(3).await?;
            let admin_token = cluster.handshake(0, "admin", ADMIN_PASSWORD).await?;
            cluster.client(1, &admin_token)?.update("CREATE USER ann PASSWORD 'first' ROLE admin").await?;
            let token = cluster.handshake(2, "ann", "first").await?;
            let key = first_column(&cluster.client(0, &token)?.query("CREATE API KEY etl").await?)?.remove(0);
            cluster.client(1, &key)?.update("CREATE USER bob").await?;

            // Each user has request IDs of their own.
            for (bearer, table) in [(&admin_token, "t"), (&token, "u"), (&key, "u")] {
                let client = cluster.client(0, bearer)?.with_header("x-ancho-request-id", "once")?;
                client.update(&format!("CREATE TABLE {table} (a INT)")).await?;
            }
            let writes = "SELECT table_name FROM system.writes WHERE request_id = 'once' ORDER BY 1";
            assert_eq!(first_column(&cluster.client(0, &token)?.query(writes).await?)?, ["t", "u"]);

            for scheduler in cluster.schedulers.drain(..) {
                scheduler.shutdown().await;
            }
            cluster.schedulers = start_schedulers(&cluster.options).await?;
            for (scheduler, bearer) in [&token, &key, &admin_token].into_iter().enumerate() {
                cluster.client(scheduler, bearer)?.update(&format!("CREATE USER u{scheduler}")).await?;
            }
            cluster.client(0, &key)?.update("ALTER USER ann PASSWORD 'second'").await?;
            for scheduler in [1, 2] {
                let refused = refusal(&cluster.client(scheduler, &token)?, "DROP USER bob").await;
                assert_eq!(refused, Some(ErrorKind::Unauthenticated));
            }
            cluster.stop().await;
            Ok(())
        });
    }

    #[test]
    fn http_logins_have_cookies_and_limits() {
        run(async {
            let cluster = Secured::start(1).await?;
            let post = |path: &str| cluster.http.post(cluster.url(path));
            let log_in = |user: &str, password: &str| {
                post("/v1/login").body(json!({ "user": user, "password": password }).to_string())
            };
            let response = log_in("admin", ADMIN_PASSWORD).send().await?;
            let (cookie, attributes) =
                response.headers()["set-cookie"].to_str()?.split_once("; ").context("attributes")?;
            assert_eq!(attributes, "Path=/; HttpOnly; SameSite=Strict; Max-Age=43200");

            let body = json!({ "sql": "CREATE USER ann PASSWORD $1", "parameters": ["it's"] }).to_string();
            let create = || {
                post("/v1/sql").header("cookie", cookie).header("content-type", "application/json").body(body.clone())
            };
            assert_eq!(send(create().header("sec-fetch-site", "same-site")).await?.0, StatusCode::FORBIDDEN);
            assert_eq!(send(create()).await?, (StatusCode::OK, json!({ "rows_affected": 0 })));
            assert_eq!(send(post("/v1/logout").header("cookie", cookie)).await?.0, StatusCode::NO_CONTENT);
            assert_eq!(send(cluster.whoami().header("cookie", cookie)).await?.0, StatusCode::UNAUTHORIZED);

            let burst = try_join_all((0..50).map(|_| send(cluster.whoami().basic_auth("ann", Some("it's"))))).await?;
            assert!(burst.iter().all(|(_, body)| body["user"] == "ann"), "{burst:?}");
            let wrong = send(log_in("ann", "wrong")).await?;
            assert_eq!(wrong.0, StatusCode::UNAUTHORIZED);
            assert_eq!(send(log_in("nobody", "wrong")).await?, wrong);
            wait_until("the limit on failed logins", Duration::from_secs(60), || async {
                Ok((send(log_in("ann", "wrong")).await?.0 == StatusCode::TOO_MANY_REQUESTS).then_some(()))
            })
            .await?;
            // The right password is refused too, or the limit would not slow a guesser down.
            let blocked = log_in("ann", "it's").send().await?;
            assert_eq!(blocked.status(), StatusCode::TOO_MANY_REQUESTS);
            assert!((1..=31).contains(&blocked.headers()["retry-after"].to_str()?.parse::<u64>()?));
            assert_eq!(send(log_in("admin", ADMIN_PASSWORD)).await?.1["role"], "admin");
            cluster.stop().await;
            Ok(())
        });
    }
}
