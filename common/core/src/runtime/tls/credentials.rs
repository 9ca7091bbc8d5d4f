//! Checks certificates and keys, and turns them into the configurations of rustls.
use std::sync::Arc;

use rustls::{
    ClientConfig, ServerConfig,
    client::{Resumption, WebPkiServerVerifier, danger::ServerCertVerifier},
    crypto::CryptoProvider,
    pki_types::UnixTime,
    server::{NoServerSessionStorage, WebPkiClientVerifier, danger::ClientCertVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
    version::TLS13,
};

use super::{
    NODE_NAME,
    failure::describe,
    pem::PemFile,
    trust::crypto_provider,
    verifier::{NodeVerifier, node_name},
};
use crate::runtime::error::{Error, Result};

const GRPC: &[u8] = b"h2";
const HTTP: &[u8] = b"http/1.1";

/// What clients are served with.
pub(super) struct Public {
    pub(super) grpc: Arc<ServerConfig>,
    pub(super) http: Arc<ServerConfig>,
    pub(super) postgres: Arc<ServerConfig>,
    pub(super) expiry: u64,
}

impl Public {
    pub(super) fn load([certificate, key]: &[PemFile; 2]) -> Result<Self> {
        let pair = key_pair(certificate, key)?;
        let expiry = certificate.expiry()?;
        if expiry < UnixTime::now().as_secs() {
            return Err(certificate.error("the certificate has expired"));
        }
        let config = |protocol: &[u8]| -> Result<Arc<ServerConfig>> {
            let mut config = ServerConfig::builder_with_provider(provider())
                .with_safe_default_protocol_versions()
                .map_err(unsupported)?
                .with_no_client_auth()
                .with_cert_resolver(pair.clone());
            config.alpn_protocols = vec![protocol.to_vec()];
            Ok(Arc::new(config))
        };
        Ok(Self { grpc: config(GRPC)?, http: config(HTTP)?, postgres: config(b"postgresql")?, expiry })
    }
}

/// Both ends of connections between nodes.
pub(super) struct Node {
    pub(super) server: Arc<ServerConfig>,
    pub(super) client: Arc<ClientConfig>,
    /// The same certificate, for clients.
    pub(super) public: Public,
    pub(super) ca_expiry: u64,
}

impl Node {
    /// Fails unless a node with the same CAs would accept the certificate, as a server's and as a client's.
    pub(super) fn load([ca, certificate, key]: &[PemFile; 3]) -> Result<Self> {
        let pair = key_pair(certificate, key)?;
        let roots = Arc::new(ca.roots()?);
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider()).build();
        let clients = Arc::new(NodeVerifier(clients.map_err(|e| ca.error(&e.to_string()))?));
        let servers = WebPkiServerVerifier::builder_with_provider(roots, provider()).build();
        let servers = servers.map_err(|e| ca.error(&e.to_string()))?;

        let (chain, now) = (certificate.certificates()?, UnixTime::now());
        node_name()
            .and_then(|name| servers.verify_server_cert(&chain[0], &chain[1..], &name, &[], now))
            .and_then(|_| clients.verify_client_cert(&chain[0], &chain[1..], now))
            .map_err(|e| {
                certificate.error(&format!(
                    "{}. A node needs a certificate for {NODE_NAME}, for servers and clients, from a CA in {}; \
                     `ancho tls issue` creates one",
                    describe(&e),
                    ca.path.display()
                ))
            })?;

        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(unsupported)?
            .with_client_cert_verifier(clients)
            .with_cert_resolver(pair.clone());
        let mut client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(unsupported)?
            .with_webpki_verifier(servers)
            .with_client_cert_resolver(pair);
        server.alpn_protocols = vec![GRPC.to_vec()];
        client.alpn_protocols = vec![GRPC.to_vec()];
        // A resumed session would skip the check of the certificate, which may have expired since.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        client.resumption = Resumption::disabled();
        Ok(Self {
            server: Arc::new(server),
            client: Arc::new(client),
            public: Public::load(&[certificate.clone(), key.clone()])?,
            ca_expiry: ca.expiry()?,
        })
    }
}

pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(crypto_provider())
}

fn key_pair(certificate: &PemFile, key: &PemFile) -> Result<Arc<SingleCertAndKey>> {
    match CertifiedKey::from_der(certificate.certificates()?, key.key()?, &provider()) {
        Ok(pair) => Ok(Arc::new(pair.into())),
        Err(rustls::Error::InconsistentKeys(_)) => {
            Err(key.error(&format!("the key does not match the certificate in {}", certificate.path.display())))
        }
        Err(error) => Err(key.error(&format!("cannot be used with {}: {error}", certificate.path.display()))),
    }
}

fn unsupported(error: rustls::Error) -> Error {
    Error::internal(format!("configuring TLS: {error}"))
}
