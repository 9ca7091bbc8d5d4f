//! From a new connection to a session: TLS, the start-up message, and the password.
use std::sync::Arc;

use ancho_core::{
    error::ErrorKind,
    identity::{Identity, Secret},
    tls::{self, Port},
};
use http::HeaderMap;
use pgwire::{
    api::auth::sasl::{SCRAM_SHA_256_METHOD, scram::ScramServerAuth},
    messages::{
        PgWireFrontendMessage as Frontend, SslNegotiationMetaMessage as Encryption,
        startup::{Authentication, NegotiateProtocolVersion, PasswordMessageFamily, Startup},
    },
};

use super::{
    Server,
    failure::{BAD_PASSWORD, Failure, LOGIN_REFUSED, Result},
    startup,
    wire::Wire,
};
use crate::{
    auth::{Authenticator, Credentials, Rejection, scram},
    request::{Principal, RequestContext},
    session::activity::Phase,
};

enum Step {
    StartTls,
    Again,
    LoggedIn(Box<RequestContext>),
}

/// `None` if the connection has ended.
pub(super) async fn accept(server: &Server, mut wire: Wire) -> Option<(Wire, RequestContext)> {
    loop {
        match step(server, &mut wire).await {
            Ok(Step::StartTls) => wire = wire.start_tls().await?,
            Ok(Step::Again) => {}
            Ok(Step::LoggedIn(context)) => return Some((wire, *context)),
            Err(failure) => {
                wire.close(failure).await;
                return None;
            }
        }
    }
}

async fn step(server: &Server, wire: &mut Wire) -> Result<Step> {
    match wire.receive_first().await? {
        // Bytes that came before the handshake would not be encrypted.
        Frontend::SslNegotiation(wanted) if !wire.has_input() && !wire.connection().is_tls() => {
            let starts = matches!(wanted, Encryption::PostgresSsl(_)) && tls::is_served_on(Port::Flight);
            wire.output.push(if starts { b'S' } else { b'N' });
            wire.flush().await?;
            Ok(if starts { Step::StartTls } else { Step::Again })
        }
        // Most clients send this in plaintext even if their session has TLS.
        Frontend::CancelRequest(request) => {
            server.cancels.cancel(request.pid, request.secret_key.as_i32().unwrap_or_default()).await;
            Err(Failure::disconnected())
        }
        Frontend::Startup(message) => Ok(Step::LoggedIn(Box::new(log_in(server, wire, message).await?))),
        _ => Err(Failure::malformed("expected a start-up message")),
    }
}

async fn log_in(server: &Server, wire: &mut Wire, message: Startup) -> Result<RequestContext> {
    let (connection, mut parameters) = (wire.connection(), message.parameters);
    if !connection.is_tls() && !tls::admit_postgres_plaintext(connection.peer()) {
        return Err(Failure::new(LOGIN_REFUSED, "this port requires TLS: connect with sslmode=verify-full"));
    }
    let extensions: Vec<String> = parameters.keys().filter(|name| name.starts_with("_pq_.")).cloned().collect();
    if message.protocol_number_minor > 0 || !extensions.is_empty() {
        parameters.retain(|name, _| !extensions.contains(name));
        wire.send(NegotiateProtocolVersion::new(Startup::PROTOCOL_VERSION_3_0, extensions))?;
    }
    let user = parameters.remove("user").ok_or_else(|| Failure::new(LOGIN_REFUSED, "a user name is required"))?;
    let mut context = RequestContext::of_client(None);
    if let Some(authenticator) = server.authenticator.as_deref() {
        let identity = match authenticator.scram_verifier(&user).await? {
            Some(verifier) => by_scram(authenticator, wire, &user, &verifier).await?,
            None => by_password(authenticator, wire, user).await?,
        };
        context.principal = Principal::User(Arc::new(identity));
    }
    wire.send(Authentication::Ok)?;
    wire.logged_in();
    let lease = server.sessions.lease(context.principal.owner(), &HeaderMap::new(), Some(&connection));
    lease.session().change_activity(|activity| activity.enter(Phase::Active));
    startup::apply(lease.session(), parameters)?;
    (context.session, context.peer) = (Some(lease.session().clone()), Some(connection.peer()));
    Ok(context)
}

async fn by_password(authenticator: &dyn Authenticator, wire: &mut Wire, user: String) -> Result<Identity> {
    let connection = wire.connection();
    if !connection.is_tls() && !connection.peer().ip().to_canonical().is_loopback() {
        let text =
            "the password would travel unencrypted: connect with TLS, or start the schedulers with --postgres-scram";
        return Err(Failure::new(LOGIN_REFUSED, text));
    }
    let password = Secret::new(ask(wire, Authentication::CleartextPassword).await?.into_password()?.password);
    let credentials = Credentials::Password { user, password };
    authenticator.authenticate(&credentials, Some(connection.peer())).await.map_err(rejected)
}

async fn by_scram(
    authenticator: &dyn Authenticator,
    wire: &mut Wire,
    user: &str,
    verifier: &Secret,
) -> Result<Identity> {
    let offer = Authentication::SASL(vec![SCRAM_SHA_256_METHOD.to_owned()]);
    let first = ask(wire, offer).await?.into_sasl_initial_response()?;
    if first.auth_method != SCRAM_SHA_256_METHOD {
        return Err(Failure::malformed("the SASL mechanism must be SCRAM-SHA-256"));
    }
    let (challenge, exchange) = ScramServerAuth::new()
        .on_client_first_message_with_secret(&first.data.unwrap_or_default(), scram::parse(verifier)?)?;
    let proof = ask(wire, Authentication::SASLContinue(challenge.into())).await?.into_sasl_response()?;
    let signature = exchange.on_client_final_message(&proof.data).ok();
    let (proved, peer) = (signature.is_some().then_some(verifier), wire.connection().peer());
    let identity = authenticator.finish_scram(user, proved, peer).await.map_err(rejected)?;
    wire.send(Authentication::SASLFinal(signature.unwrap_or_default().into()))?;
    Ok(identity)
}

async fn ask(wire: &mut Wire, question: Authentication) -> Result<PasswordMessageFamily> {
    wire.send(question)?;
    wire.flush().await?;
    match wire.receive().await? {
        Frontend::PasswordMessageFamily(answer) => Ok(answer),
        Frontend::Terminate(_) => Err(Failure::disconnected()),
        _ => Err(Failure::malformed("expected a password")),
    }
}

fn rejected(rejection: Rejection) -> Failure {
    match rejection.error.kind {
        ErrorKind::Unauthenticated => Failure::new(BAD_PASSWORD, rejection.error.message),
        _ => rejection.error.into(),
    }
}
