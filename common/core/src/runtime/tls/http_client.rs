//! The TLS settings of HTTP clients.
use std::sync::Arc;

use reqwest::{Client, ClientBuilder};
use rustls::{ClientConfig, RootCertStore, crypto::CryptoProvider};

use super::trust::{crypto_provider, trusted_roots};
use crate::runtime::error::{Error, Result};

/// Begins a client that trusts `roots`, or else the system's CAs. The builder's own TLS methods have no effect on it.
///
/// reqwest's own settings panic unless the process has installed a crypto provider, and fail on a system without CAs, even
/// for `http://`.
///
/// # Errors
/// The process has installed a provider that has no usable cipher suite.
pub fn http_client_builder(roots: Option<RootCertStore>) -> Result<ClientBuilder> {
    let roots = roots.map_or_else(|| trusted_roots(None), Ok)?;
    // Installing one is left to the program, which may use this crate as a library.
    let provider = CryptoProvider::get_default().map_or_else(|| Arc::new(crypto_provider()), Arc::clone);
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| Error::internal(format!("set up TLS: {error}")))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Client::builder().tls_backend_preconfigured(config))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_needs_no_installed_provider_and_no_roots() {
        for roots in [None, Some(RootCertStore::empty())] {
            http_client_builder(roots).unwrap().build().unwrap();
        }
    }
}
