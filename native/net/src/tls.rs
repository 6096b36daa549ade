//! TLS settings. rustls implements the protocol; the host keeps the private key and verifies
//! certificates.
//!
//! `ring` cannot sign with RSA-PSS keys, P-521 or Ed448, and `webpki` rejects the X.509 version 1
//! certificates that `openssl x509 -req` produces. Both work with Redis. So these few operations of
//! a handshake go to a [`Certifier`], whatever the key, and there is one path to test.

mod groups;
pub(crate) mod handshakes;

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use ferric_engine::sort::sort_by_key;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::{CertifiedKey, Signer, SigningKey, SingleCertAndKey};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, NamedGroup, OtherError,
    PeerMisbehaved, ServerConfig, SignatureAlgorithm, SignatureScheme,
};

/// The names of the authorities are only a hint, and have to fit into one handshake extension.
const MAX_HINT_BYTES: usize = 32 << 10;

/// The operations of a handshake that involve certificates or a rare group. They may block: no
/// thread that serves established clients calls them. A `scheme` and a `group` are codes of the TLS
/// registries SignatureScheme and Supported Groups, and an error is a reason for the log.
pub trait Certifier: Debug + Send + Sync {
    /// Signs `message` with the server's private key.
    ///
    /// # Errors
    /// The key cannot make such a signature.
    fn sign(&self, scheme: u16, message: &[u8]) -> Result<Vec<u8>, String>;

    /// Checks the certificates that a client has presented, its own first.
    ///
    /// # Errors
    /// They are not valid, or lead to no trusted authority.
    fn verify_chain(&self, chain: &[&[u8]]) -> Result<(), String>;

    /// Checks that the key of `certificate` has signed `message`.
    ///
    /// # Errors
    /// The signature is invalid.
    fn verify_signature(
        &self,
        certificate: &[u8],
        scheme: u16,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), String>;

    /// Generates the keys for one key exchange.
    ///
    /// # Errors
    /// The group is not available.
    fn generate_key(&self, group: u16) -> Result<KeyPair, String>;

    /// Computes the secret of a key exchange from our `private` key and the client's public one.
    ///
    /// # Errors
    /// The client's key is not valid in the group.
    fn shared_secret(&self, group: u16, private: &[u8], peer: &[u8]) -> Result<Vec<u8>, String>;
}

/// The server's keys in one key exchange.
pub struct KeyPair {
    /// The public key, as it is sent to the client.
    pub public: Vec<u8>,
    /// The private key, as [`Certifier::shared_secret`] takes it.
    pub private: Vec<u8>,
}

/// How clients are asked for a certificate.
#[derive(Clone, Debug)]
pub struct ClientAuth {
    /// Whether a client without a certificate is refused.
    pub required: bool,
    /// The subjects of the trusted authorities, in DER.
    pub authorities: Vec<Vec<u8>>,
    /// The schemes that [`Certifier::verify_signature`] knows, the preferred one first.
    pub schemes: Vec<u16>,
}

/// The settings of a TLS port.
#[derive(Clone, Debug)]
pub struct TlsOptions {
    /// The server's certificate and those up to its authority, in DER.
    pub chain: Vec<Vec<u8>>,
    /// Whether its key is an RSA key, which decides on the cipher suites of TLS 1.2.
    pub rsa: bool,
    /// The schemes that [`Certifier::sign`] knows, the preferred one first.
    pub schemes: Vec<u16>,
    /// Whether TLS 1.2 is allowed.
    pub tls12: bool,
    /// Whether TLS 1.3 is allowed.
    pub tls13: bool,
    /// `None` if clients are not asked for a certificate.
    pub client_auth: Option<ClientAuth>,
    /// Signs and verifies.
    pub certifier: Arc<dyn Certifier>,
}

/// Whether a connection with this suite is closed after 2^24 records: TLS 1.2 cannot change its
/// keys, and AES-GCM must not use one for longer.
fn limits_records(suite: &rustls::SupportedCipherSuite) -> bool {
    matches!(suite, rustls::SupportedCipherSuite::Tls12(it) if it.common.confidentiality_limit < u64::MAX)
}

impl TlsOptions {
    /// Only suites with ECDHE and AES-GCM or ChaCha20-Poly1305 exist in rustls.
    pub(crate) fn into_config(self) -> io::Result<Arc<Configs>> {
        let TlsOptions { chain, rsa, schemes, tls12, tls13, client_auth, certifier } = self;
        let versions = [(tls13, &rustls::version::TLS13), (tls12, &rustls::version::TLS12)];
        let versions: Vec<_> = versions.iter().filter(|it| it.0).map(|it| it.1).collect();
        #[allow(deprecated, reason = "the other provider is a large C library")]
        let mut ring = rustls::crypto::ring::default_provider();
        sort_by_key(&mut ring.cipher_suites, limits_records);
        let verifier = client_auth.map(|auth| Verifier::new(auth, &certifier));
        let schemes = schemes.into_iter().map(SignatureScheme::from).collect();
        let chain = chain.into_iter().map(CertificateDer::from).collect();
        let key = Arc::new(Key { certifier: Arc::clone(&certifier), schemes, rsa });
        let resolver = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
        let config = |groups: &[&'static dyn SupportedKxGroup]| -> io::Result<_> {
            let provider = CryptoProvider { kx_groups: groups.to_vec(), ..ring.clone() };
            let builder = ServerConfig::builder_with_provider(Arc::new(provider));
            let builder = builder.with_protocol_versions(&versions).map_err(io::Error::other)?;
            let builder = match &verifier {
                Some(verifier) => builder.with_client_cert_verifier(Arc::clone(verifier) as _),
                None => builder.with_no_client_auth(),
            };
            let mut config = builder.with_cert_resolver(Arc::clone(&resolver) as _);
            config.ignore_client_order = true;
            // Redis clients do not resume sessions, and one that closes with a ticket unread resets
            // the connection, which can discard its last commands.
            config.send_tls13_tickets = 0;
            Ok(Arc::new(config))
        };
        let native = ring.kx_groups.iter().map(|group| Ok((group.name(), config(&[*group])?)));
        let native = native.collect::<io::Result<_>>()?;
        Ok(Arc::new(Configs { native, delegated: config(&groups::DELEGATED)?, certifier }))
    }
}

/// The settings of a port, once for each key exchange group.
///
/// Given several groups, rustls takes P-384 whenever the client lists it. Most clients have sent a
/// key for X25519, so that would cost another round trip and several times the CPU time.
pub(crate) struct Configs {
    native: Vec<(NamedGroup, Arc<ServerConfig>)>,
    delegated: Arc<ServerConfig>,
    certifier: Arc<dyn Certifier>,
}

impl Configs {
    /// The settings with the first of the client's groups that `ring` has, or else with the rest.
    fn choose(&self, offered: &[NamedGroup]) -> Arc<ServerConfig> {
        let native = offered.iter().find_map(|name| self.native.iter().find(|it| it.0 == *name));
        Arc::clone(native.map_or(&self.delegated, |(_, config)| config))
    }
}

#[derive(Debug)]
struct Key {
    certifier: Arc<dyn Certifier>,
    schemes: Vec<SignatureScheme>,
    rsa: bool,
}

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        // rustls removes from the offer what it cannot sign itself, such as the schemes of
        // RSA-PSS keys. A client that really did not offer ours aborts the handshake.
        let common = self.schemes.iter().find(|scheme| offered.contains(scheme));
        let scheme = *common.or(self.schemes.first())?;
        Some(Box::new(SchemeSigner { certifier: Arc::clone(&self.certifier), scheme }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        // EdDSA uses the ECDSA suites.
        if self.rsa { SignatureAlgorithm::RSA } else { SignatureAlgorithm::ECDSA }
    }
}

#[derive(Debug)]
struct SchemeSigner {
    certifier: Arc<dyn Certifier>,
    scheme: SignatureScheme,
}

impl Signer for SchemeSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.certifier.sign(self.scheme.into(), message).map_err(Error::General)
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}

#[derive(Debug)]
struct Verifier {
    certifier: Arc<dyn Certifier>,
    required: bool,
    hints: Vec<DistinguishedName>,
    schemes: Vec<SignatureScheme>,
}

impl Verifier {
    fn new(mut auth: ClientAuth, certifier: &Arc<dyn Certifier>) -> Arc<Verifier> {
        if auth.authorities.iter().map(Vec::len).sum::<usize>() > MAX_HINT_BYTES {
            auth.authorities.clear();
        }
        Arc::new(Verifier {
            certifier: Arc::clone(certifier),
            required: auth.required,
            hints: auth.authorities.into_iter().map(DistinguishedName::from).collect(),
            schemes: auth.schemes.into_iter().map(SignatureScheme::from).collect(),
        })
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let chain: Vec<&[u8]> =
            [end_entity].into_iter().chain(intermediates).map(|it| &**it).collect();
        self.certifier.verify_chain(&chain).map_err(invalid_certificate)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if !self.schemes.contains(&signed.scheme) {
            return Err(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme.into());
        }
        self.certifier
            .verify_signature(certificate, signed.scheme.into(), message, signed.signature())
            .map_err(invalid_certificate)?;
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        use SignatureScheme::{RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512};
        // RFC 8446, section 4.4.3.
        if matches!(signed.scheme, RSA_PKCS1_SHA256 | RSA_PKCS1_SHA384 | RSA_PKCS1_SHA512) {
            return Err(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme.into());
        }
        self.verify_tls12_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.schemes.clone()
    }
}

fn invalid_certificate(reason: String) -> Error {
    let reason = Box::<dyn std::error::Error + Send + Sync>::from(reason);
    CertificateError::Other(OtherError(reason.into())).into()
}
