//! TLS 1.3 between nodes, without certificates.
//!
//! The accepting side presents a raw public key (RFC 7250) that its process generated, and the
//! dialing side accepts any key. TLS alone therefore authenticates neither side:
//! [`crate::hello`] does, by including a value exported from the session in each side's proof of
//! the cookie. A relay that terminates TLS has two sessions with different values, so the proofs
//! fail.

use std::io::{Error, Result};
use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock};

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    ClientConfig, ClientConnection, Connection, DigitallySignedStruct, PeerIncompatible,
    ServerConfig, ServerConnection, SignatureScheme,
};

/// The prefix of the 32 bytes of an Ed25519 private key in PKCS #8 (RFC 8410, section 7).
const ED25519_PKCS8: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Begins a session, as its client if this side `dials`.
pub(crate) fn session(dials: bool) -> Result<Connection> {
    static CONFIGS: OnceLock<Configs> = OnceLock::new();
    let configs = match CONFIGS.get() {
        Some(configs) => configs,
        None => {
            let configs = Configs::generate().map_err(Error::other)?;
            CONFIGS.get_or_init(|| configs)
        }
    };
    let session = if dials {
        // An IP address is not sent as the server name, and the verifier ignores it.
        let name = ServerName::from(Ipv4Addr::UNSPECIFIED);
        ClientConnection::new(Arc::clone(&configs.client), name).map(Connection::from)
    } else {
        ServerConnection::new(Arc::clone(&configs.server)).map(Connection::from)
    };
    session.map_err(Error::other)
}

struct Configs {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

impl Configs {
    fn generate() -> std::result::Result<Configs, rustls::Error> {
        #[allow(deprecated, reason = "the other provider is a large C library")]
        let mut provider = rustls::crypto::ring::default_provider();
        // With one group, the client's first key share always fits.
        provider.kx_groups.retain(|group| group.name() == rustls::NamedGroup::X25519);
        let provider = Arc::new(provider);

        let mut seed = [0; 32];
        provider.secure_random.fill(&mut seed)?;
        let key = PrivatePkcs8KeyDer::from([ED25519_PKCS8, &seed].concat());
        let key = provider.key_provider.load_private_key(key.into())?;
        let public = key.public_key().ok_or(rustls::InconsistentKeys::Unknown)?.to_vec();
        let key = Arc::new(CertifiedKey::new(vec![public.into()], key));
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(key)));
        // Connections last long, so resumption would save nothing.
        server.send_tls13_tickets = 0;
        server.session_storage = Arc::new(NoServerSessionStorage {});

        let verifier = Arc::new(AnyKey(provider.signature_verification_algorithms));
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_no_client_auth();
        client.resumption = Resumption::disabled();
        Ok(Configs { client: Arc::new(client), server: Arc::new(server) })
    }
}

/// Accepts any key that has signed the handshake.
#[derive(Debug)]
struct AnyKey(WebPkiSupportedAlgorithms);

type TlsResult<T> = std::result::Result<T, rustls::Error>;

impl ServerCertVerifier for AnyKey {
    fn verify_server_cert(
        &self,
        _key: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> TlsResult<ServerCertVerified> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _key: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> TlsResult<HandshakeSignatureValid> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> TlsResult<HandshakeSignatureValid> {
        verify_tls13_signature_with_raw_key(message, &key.as_ref().into(), signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}
