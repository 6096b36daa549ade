//! The client's side of TLS, for the tools and for the connection to a migration's source.

mod trust;

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ferric_server::replication::{Halves, Tls};
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection};
use socket2::{SockRef, Socket};

use trust::Trust;

/// The names of the settings, for error messages that tell the user what to change.
#[derive(Clone, Copy)]
pub struct SettingNames {
    /// The setting for the trusted authorities.
    pub authorities: &'static str,
    /// The setting for the client's certificate.
    pub certificate: &'static str,
    /// The setting for the client's private key.
    pub key: &'static str,
}

/// Bytes read from the socket at a time.
const READ_SIZE: usize = 16 << 10;

/// One direction of a TLS connection. The shared state is never locked during socket I/O, so one
/// thread can read while another waits to write.
struct Half {
    socket: Socket,
    names: SettingNames,
    state: Arc<Mutex<ClientConnection>>,
    /// Encrypted bytes that wait to be decrypted or sent.
    records: Vec<u8>,
}

fn lock(state: &Mutex<ClientConnection>) -> MutexGuard<'_, ClientConnection> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Read for Half {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let mut state = lock(&self.state);
            match state.reader().read(out) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                outcome => return outcome,
            }
            if !self.records.is_empty() {
                let used = state.read_tls(&mut &self.records[..])?;
                self.records.drain(..used);
                state
                    .process_new_packets()
                    .map_err(|error| io::Error::other(explain(&error, self.names)))?;
                continue;
            }
            drop(state);
            let mut block = [0; READ_SIZE];
            match self.socket.read(&mut block)? {
                0 => return Ok(0),
                count => self.records.extend_from_slice(&block[..count]),
            }
        }
    }
}

impl Write for Half {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut state = lock(&self.state);
        let count = state.writer().write(bytes)?;
        self.records.clear();
        while state.wants_write() {
            state.write_tls(&mut self.records)?;
        }
        drop(state);
        self.socket.write_all(&self.records).map(|()| count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// [`secure`] for the connection to a migration's source.
///
/// # Errors
/// The same as for `secure`.
pub fn secure_source(socket: &TcpStream, tls: &Tls) -> Result<Halves, String> {
    let names = SettingNames {
        authorities: "tls-ca-cert-file or --source-cacert",
        certificate: "tls-client-cert-file or --source-cert",
        key: "tls-client-key-file or --source-key",
    };
    secure(&SockRef::from(socket), tls, names).map_err(|error| error.to_string())
}

/// Completes the handshake. Returns one half for reading and one for writing.
///
/// # Errors
/// The settings are invalid, or the handshake failed.
pub fn secure(
    mut socket: &Socket,
    tls: &Tls,
    names: SettingNames,
) -> Result<Halves, Box<dyn std::error::Error>> {
    let trusted = match &tls.authorities {
        Some(text) => certificates(text, names.authorities)?,
        None => rustls_native_certs::load_native_certs().certs,
    };
    #[allow(
        deprecated,
        reason = "the provider with post-quantum key exchange is a large C library that each build would compile"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let trust = Trust::new(trusted, Arc::clone(&provider));
    let trust = Arc::new(trust.map_err(|why| format!("{why}; see {}", names.authorities))?);
    let builder = ClientConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions()?.dangerous();
    let builder = builder.with_custom_certificate_verifier(trust);
    let config = match &tls.certificate {
        None => builder.with_no_client_auth(),
        Some(text) => {
            let key = private_key(tls.key.as_ref().unwrap_or(text), names.key)?;
            // rustls's convenience method refuses X.509 version 1 certificates, which
            // `openssl x509 -req` creates and servers accept.
            let own = CertifiedKey::new(certificates(text, names.certificate)?, key);
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)))
        }
    };
    let name = ServerName::try_from(tls.name.as_str())?.to_owned();
    let mut connection = ClientConnection::new(Arc::new(config), name)?;
    connection.complete_io(&mut socket).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => "the TLS handshake timed out: is this the TLS port?".to_owned(),
        _ => format!("the TLS handshake failed: {}", explain(&error, names)),
    })?;
    let state = Arc::new(Mutex::new(connection));
    let half = |socket| Half { socket, names, state: Arc::clone(&state), records: Vec::new() };
    Ok((Box::new(half(socket.try_clone()?)), Box::new(half(socket.try_clone()?))))
}

/// Adds a remedy to the error's text. rustls exposes some causes only as text.
fn explain(error: &impl std::fmt::Display, names: SettingNames) -> String {
    let (text, SettingNames { authorities, certificate, .. }) = (error.to_string(), names);
    let known = [
        ("CertificateRequired", "the server requires a client certificate: use ", certificate),
        ("UnknownIssuer", "give the server's certificate authority with ", authorities),
        ("CaUsedAsEndEntity", "if the certificate is self-signed, give it with ", authorities),
        ("UnsupportedCertVersion", "the server's certificate needs a subject alternative name", ""),
        ("UnadvertisedSigScheme", "the type of the server's key is not supported", ""),
    ];
    match known.iter().find(|(cause, ..)| text.contains(cause)) {
        Some((_, advice, setting)) => format!("{text}; {advice}{setting}"),
        None => text,
    }
}

fn private_key(text: &[u8], setting: &str) -> Result<Arc<dyn SigningKey>, String> {
    let key = PrivateKeyDer::from_pem_slice(text).ok();
    key.and_then(|key| any_supported_type(&key).ok()).ok_or_else(|| {
        format!(
            "the file of {setting} must contain an unencrypted PEM key: RSA of 2048 to 4096 bits, \
             P-256, P-384 or Ed25519"
        )
    })
}

fn certificates(text: &[u8], setting: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    match CertificateDer::pem_slice_iter(text).collect::<Result<Vec<_>, _>>() {
        Ok(all) if all.is_empty() => {
            Err(format!("the file of {setting} contains no PEM certificate"))
        }
        all => all.map_err(|error| format!("the file of {setting}: {error}")),
    }
}
