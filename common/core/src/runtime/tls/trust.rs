//! The cryptography and the CAs that all TLS settings are built from.
use std::path::Path;

use rustls::{
    CipherSuite, RootCertStore,
    crypto::{CryptoProvider, ring},
    pki_types::CertificateDer,
};

use super::pem::PemFile;
use crate::runtime::error::Result;

/// Prefers the fastest cipher, since every shuffled row passes through it.
#[must_use]
pub fn crypto_provider() -> CryptoProvider {
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, but is the provider that is built")]
    let mut provider = ring::default_provider();
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    provider
}

/// The CAs in the PEM file, or else the system's, which may be none.
///
/// # Errors
/// `Invalid` if the file cannot be read or has no certificate.
pub fn trusted_roots(file: Option<&Path>) -> Result<RootCertStore> {
    if let Some(path) = file {
        return PemFile::read(path)?.roots();
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Ok(roots)
}

/// Those of the system's CAs that can be parsed, for a driver that fails on any other.
#[must_use]
pub fn system_certificates() -> Vec<CertificateDer<'static>> {
    let mut certificates = rustls_native_certs::load_native_certs().certs;
    certificates.retain(|certificate| RootCertStore::empty().add(certificate.clone()).is_ok());
    certificates
}
