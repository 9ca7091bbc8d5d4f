//! TLS client settings that all connectors share.
use std::{path::Path, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    tls::{crypto_provider, trusted_roots},
};
use rustls::{
    ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

/// How much of the server's certificate is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verify {
    /// Nothing: the connection is only encrypted.
    None,
    /// That a trusted authority signed it.
    Ca,
    /// That too, and that it names the host.
    Full,
}

/// Settings that trust the authorities in the PEM file `root_certificate`, or those of the system without one.
///
/// # Errors
/// `Invalid` if the file cannot be read or has no certificate.
pub fn client_config(verify: Verify, root_certificate: Option<&str>) -> Result<ClientConfig> {
    let provider = Arc::new(crypto_provider());
    let algorithms = provider.signature_verification_algorithms;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| Error::internal(format!("set up TLS: {error}")))?;
    let roots = match verify {
        Verify::Full => return Ok(builder.with_root_certificates(roots(root_certificate)?).with_no_client_auth()),
        Verify::Ca => Some(roots(root_certificate)?),
        Verify::None => None,
    };
    let verifier = Arc::new(AnyHost { roots, algorithms });
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

fn roots(file: Option<&str>) -> Result<RootCertStore> {
    let file = file.map(Path::new);
    // Opening a pipe would block.
    if let Some(path) = file.filter(|path| path.exists() && !path.is_file()) {
        return Err(Error::invalid(format!("invalid root certificate: {} is not a file", path.display())));
    }
    trusted_roots(file).map_err(|error| Error::invalid(format!("invalid root certificate: {}", error.message)))
}

/// Accepts a certificate for any host: one that `roots` signed, or any without them.
#[derive(Debug)]
struct AnyHost {
    roots: Option<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for AnyHost {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(roots) = &self.roots {
            let certificate = ParsedCertificate::try_from(end_entity)?;
            verify_server_cert_signed_by_trust_anchor(&certificate, roots, intermediates, now, self.algorithms.all)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::error::ErrorKind;

    use super::*;

    #[test]
    fn an_unusable_root_certificate_is_named_but_not_quoted() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("text"), "-----BEGIN hunter2\n").unwrap();
        std::fs::write(dir.path().join("empty"), "").unwrap();
        for name in ["missing", "text", "empty", ""] {
            let path = dir.path().join(name).display().to_string();
            let error = client_config(Verify::Ca, Some(&path)).unwrap_err();
            assert_eq!(error.kind, ErrorKind::Invalid);
            assert!(error.message.contains(&path) && !error.message.contains("hunter2"), "{error}");
        }
    }
}
