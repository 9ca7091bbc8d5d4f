//! The access matrix: every way into a scheduler, against callers with no, wrong, expired, too weak and sufficient
//! credentials. Each part compares its cases with what the product has, so a new entry fails here until it has a case.
mod calls;
mod flight;
mod full;
mod internal;
mod routes;
mod statements;

use std::{collections::BTreeSet, fs, path::Path, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{client::first_column, run, turns, wait_until};
use anyhow::{Context, Result, ensure};
use serde_json::json;

use self::calls::{Call, Connections};
use super::server::{ADMIN_AUTHORIZATION, ADMIN_PASSWORD, LIMIT, Server};

/// What a caller has, or a call needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    /// No valid credentials.
    Public,
    /// A user without a role or grants.
    User,
    Read,
    Write,
    Admin,
}

struct Caller {
    name: &'static str,
    level: Level,
    authorization: Option<String>,
}

/// What a call gives a caller who may make it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Allowed {
    Succeeds,
    /// It names nothing that exists, so it may fail for that.
    IsAnswered,
}

struct Matrix {
    connections: Connections,
    callers: Vec<Caller>,
    /// Callers who are only tried where they must be refused: many calls can succeed only once.
    only_refused: Vec<Caller>,
    failures: Vec<String>,
}

impl Matrix {
    async fn new(server: &Server) -> Result<Self> {
        let (admin, connections) = (server.admin()?, Connections::new(server)?);
        let caller = |name: &'static str, level: Level, bearer: &str| Caller {
            name,
            level,
            authorization: Some(format!("Bearer {bearer}")),
        };
        let mut callers = vec![
            Caller { name: "no credentials", level: Level::Public, authorization: None },
            Caller { name: "admin", level: Level::Admin, authorization: Some(ADMIN_AUTHORIZATION.to_owned()) },
            caller("a wrong token", Level::Public, "guess"),
        ];
        let login = json!({ "user": "admin", "password": ADMIN_PASSWORD }).to_string();
        let (_, login) = connections.http("POST", "/v1/login", &login, None).await?;
        callers.push(caller("an expired token", Level::Public, login["token"].as_str().context("no token")?));
        let key = first_column(&admin.query("CREATE API KEY brief EXPIRES IN '1s'").await?)?.remove(0);
        callers.push(caller("an expired key", Level::Public, &key));
        let wrong = format!("{}{}", &key[..key.len() - 1], if key.ends_with('0') { '1' } else { '0' });
        callers.push(caller("a wrong key", Level::Public, &wrong));
        for (name, role, level) in
            [("guest", "none", Level::User), ("reader", "read", Level::Read), ("writer", "write", Level::Write)]
        {
            admin.update(&format!("CREATE USER {name} ROLE {role}")).await?;
            let key = first_column(&admin.query(&format!("CREATE API KEY of_{name} FOR {name}")).await?)?.remove(0);
            callers.push(caller(name, level, &key));
        }
        for expiring in callers.iter().filter(|caller| caller.name.contains("expired")) {
            wait_until(expiring.name, LIMIT, || async {
                let (_, body) = connections.http("GET", "/v1/whoami", "", expiring.authorization.as_deref()).await?;
                Ok(body["message"].as_str().is_some_and(|text| text.contains("expired")).then_some(()))
            })
            .await?;
        }
        Ok(Self { connections, callers, only_refused: Vec::new(), failures: Vec::new() })
    }

    /// Every caller below `needs` is refused, for the right reason.
    async fn refuses(&mut self, call: &Call, needs: Level) -> Result<()> {
        for caller in self.callers.iter().chain(&self.only_refused).filter(|caller| caller.level < needs) {
            // On that port a token is a wrong password, and each would cost a hash.
            let has_key = caller.authorization.as_ref().is_some_and(|value| value.contains("ancho_key_"));
            if matches!(call, Call::Postgres(_)) && !has_key {
                continue;
            }
            let expected =
                if caller.level == Level::Public { ErrorKind::Unauthenticated } else { ErrorKind::PermissionDenied };
            let outcome = self.connections.send(call, caller.authorization.as_deref()).await?;
            if outcome.as_ref().err().map(|error| error.kind) != Some(expected) {
                self.failures.push(format!("{call:?} with {}: expected {expected:?}, got {outcome:?}", caller.name));
            }
        }
        Ok(())
    }

    /// The weakest callers who have what it needs get through.
    async fn allows(&mut self, call: &Call, needs: Level, allowed: Allowed) -> Result<()> {
        for caller in self.callers.iter().filter(|caller| caller.level == needs) {
            let Err(error) = self.connections.send(call, caller.authorization.as_deref()).await? else { continue };
            let is_no_answer = matches!(
                error.kind,
                ErrorKind::Unauthenticated | ErrorKind::PermissionDenied | ErrorKind::Unavailable | ErrorKind::Internal
            );
            if allowed == Allowed::Succeeds || is_no_answer {
                self.failures.push(format!("{call:?} with {}: {error}", caller.name));
            }
        }
        Ok(())
    }

    async fn check(&mut self, call: &Call, needs: Level, allowed: Allowed) -> Result<()> {
        self.refuses(call, needs).await?;
        self.allows(call, needs, allowed).await
    }

    /// Notes what exists and is not in `list`.
    fn covers(&mut self, list: &str, listed: &BTreeSet<String>, existing: &BTreeSet<String>) {
        assert!(!existing.is_empty(), "nothing was found to compare with {list}");
        self.failures.extend(existing.difference(listed).map(|name| format!("{name} is missing from {list}")));
    }
}

/// The text of a file, by its path in the workspace.
fn source(path: impl AsRef<Path>) -> Result<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    fs::read_to_string(&path).with_context(|| path.display().to_string())
}

/// The identifier that a text begins with.
fn first_word(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
}

#[test]
fn every_route_rpc_action_and_statement_checks_its_caller() {
    run(async {
        let _turn = turns::shared().await?;
        let server = Server::start(1, 1, Duration::from_secs(1)).await?;
        let mut matrix = Matrix::new(&server).await?;
        server.admin()?.update("CREATE TABLE t (a BIGINT)").await?;
        routes::check(&mut matrix).await?;
        flight::check(&mut matrix).await?;
        statements::check(&mut matrix, &server.files).await?;
        ensure!(matrix.failures.is_empty(), "{}", matrix.failures.join("\n"));
        drop(matrix);
        server.stop().await;
        Ok(())
    });
}
