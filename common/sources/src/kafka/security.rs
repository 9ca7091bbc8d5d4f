//! TLS and SASL for Kafka's client.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::debezium::{KafkaOptions, SaslMechanism},
};
use krafka::auth::{AuthConfig, ClientCredentials, OidcTokenProvider, TlsConfig};
use rustls::{
    ClientConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    sign::{CertifiedKey, SingleCertAndKey},
};

use super::relay::Relay;
use crate::tls::{Verify, client_config};

/// The client's settings, and the relay through which it has to connect.
pub(super) async fn of(options: &KafkaOptions) -> Result<(AuthConfig, Option<Relay>)> {
    if !options.tls {
        return Ok((sasl(options)?, None));
    }
    // The client's own errors would quote a malformed file, which may hold a secret.
    let checked = any_host(options)?;
    let mut tls = match (options.verifies_certificate, options.verifies_host, &options.root_certificate) {
        (false, ..) => TlsConfig::insecure(),
        (true, false, _) => {
            let relay = Relay::start(checked).await?;
            return Ok((sasl(options)?, Some(relay)));
        }
        (true, true, Some(path)) => TlsConfig::new().with_ca_cert(path),
        (true, true, None) => TlsConfig::new().with_native_roots(),
    };
    if let (Some(certificate), Some(key)) = (&options.certificate, &options.key) {
        tls = tls.with_client_cert(certificate, key);
    }
    Ok((sasl(options)?.with_tls(tls), None))
}

fn sasl(options: &KafkaOptions) -> Result<AuthConfig> {
    Ok(match options.mechanism {
        _ if !options.sasl => AuthConfig::plaintext(),
        _ if options.oauth.is_used => AuthConfig::sasl_oauthbearer_provider(token_provider(options)?),
        SaslMechanism::Plain => AuthConfig::sasl_plain(&options.username, &options.password),
        SaslMechanism::ScramSha256 => AuthConfig::sasl_scram_sha256(&options.username, &options.password),
        SaslMechanism::ScramSha512 => AuthConfig::sasl_scram_sha512(&options.username, &options.password),
    })
}

fn token_provider(KafkaOptions { root_certificate, oauth, .. }: &KafkaOptions) -> Result<OidcTokenProvider> {
    let credentials = ClientCredentials::secret(&oauth.client_id, &oauth.client_secret);
    let mut provider = OidcTokenProvider::builder(&oauth.token_url).credentials(credentials).native_roots();
    if let Some(path) = root_certificate {
        client_config(Verify::Full, Some(path))?;
        provider = provider.ca_cert(path);
    }
    if let Some(scope) = &oauth.scope {
        provider = provider.scope(scope);
    }
    for (name, value) in &oauth.extensions {
        provider = provider.sasl_extension(name, value);
    }
    provider.build().map_err(|error| Error::invalid(error.to_string()))
}

/// TLS that does not check host names.
fn any_host(options: &KafkaOptions) -> Result<ClientConfig> {
    let verify = if options.verifies_certificate { Verify::Ca } else { Verify::None };
    let mut config = client_config(verify, options.root_certificate.as_deref())?;
    let (Some(certificate), Some(key)) = (&options.certificate, &options.key) else { return Ok(config) };
    let chain = CertificateDer::pem_slice_iter(&read(certificate)?).filter_map(|found| found.ok()).collect();
    let private = PrivateKeyDer::from_pem_slice(&read(key)?)
        .map_err(|_| Error::invalid(format!("{key} has no private key in PEM without a password")))?;
    let identity = CertifiedKey::from_der(chain, private, config.crypto_provider())
        .map_err(|error| Error::invalid(format!("{certificate} has no certificate for the key {key}: {error}")))?;
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(identity));
    Ok(config)
}

fn read(path: &str) -> Result<Vec<u8>> {
    if !std::path::Path::new(path).is_file() {
        return Err(Error::invalid(format!("cannot read {path}: it is not a file")));
    }
    std::fs::read(path).map_err(|error| Error::invalid(format!("cannot read {path}: {error}")))
}
