//! Which server certificates our clients accept.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// The standard checks, except that a trusted certificate may be the server's own although it is
/// marked as an authority. `openssl req -x509` marks every self-signed certificate that way.
#[derive(Debug)]
pub(super) struct Trust {
    standard: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
}

impl Trust {
    pub(super) fn new(
        trusted: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Trust, &'static str> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let standard = WebPkiServerVerifier::builder_with_provider(roots.into(), provider).build();
        let standard = standard.map_err(|_| "found no certificate authority to trust")?;
        Ok(Trust { standard, trusted })
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.standard.verify_server_cert(own, chain, name, ocsp, now) {
            // The validity period is checked before this error arises, the name after it.
            Err(error @ Error::InvalidCertificate(rustls::CertificateError::Other(_)))
                if error.to_string().contains("CaUsedAsEndEntity")
                    && self.trusted.iter().any(|trusted| trusted[..] == own[..]) =>
            {
                verify_server_name(&ParsedCertificate::try_from(own)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            outcome => outcome,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::time::Duration;

    use rustls::pki_types::pem::PemObject;

    use super::*;

    fn self_signed() -> CertificateDer<'static> {
        let arguments = "req -x509 -newkey ed25519 -nodes -keyout - -days 2 -subj /CN=store \
            -addext subjectAltName=DNS:store";
        let output = Command::new("openssl").args(arguments.split(' ')).output();
        CertificateDer::from_pem_slice(&output.expect("openssl runs").stdout)
            .expect("a certificate")
    }

    #[test]
    fn a_self_signed_certificate_must_be_trusted_current_and_for_the_host() {
        let (own, namesake) = (self_signed(), self_signed());
        #[allow(deprecated, reason = "it is the provider that the client uses")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let trust = Trust::new(vec![own.clone()], provider).expect("an authority");
        let accepts = |certificate, name: &str, days: u64| {
            let now = Duration::from_secs(UnixTime::now().as_secs() + days * 86_400);
            let (name, now) = (name.try_into().expect("a name"), UnixTime::since_unix_epoch(now));
            trust.verify_server_cert(certificate, &[], &name, &[], now).is_ok()
        };
        assert!(accepts(&own, "store", 1));
        assert!(!accepts(&own, "other", 1));
        assert!(!accepts(&own, "store", 3));
        assert!(!accepts(&namesake, "store", 1));
    }
}
