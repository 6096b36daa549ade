//! TLS ports. Signatures and certificate checks are delegated to
//! `FerricStore.Server.Tls.Certifier`.

use std::fmt;
use std::os::fd::RawFd;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use ferric_net::{Certifier, ClientAuth, KeyPair, TlsOptions, TlsPort};
use rustler::types::LocalPid;
use rustler::{Atom, Binary, Encoder, Env, NifMap, OwnedEnv, Resource, ResourceArc, Term};

use crate::network::{Clients, duplicate};
use crate::{atoms, terms};

/// How long a handshake waits for the certifier.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(NifMap)]
#[rustler(decode)]
struct Settings<'a> {
    chain: Vec<Binary<'a>>,
    rsa: bool,
    schemes: Vec<u16>,
    tls12: bool,
    tls13: bool,
    client_auth: Option<ClientSettings<'a>>,
    certifier: LocalPid,
}

#[derive(NifMap)]
#[rustler(decode)]
struct ClientSettings<'a> {
    required: bool,
    authorities: Vec<Binary<'a>>,
    schemes: Vec<u16>,
}

impl From<Settings<'_>> for TlsOptions {
    fn from(settings: Settings<'_>) -> TlsOptions {
        let copy = |binaries: Vec<Binary<'_>>| binaries.iter().map(|it| it.to_vec()).collect();
        let Settings { chain, rsa, schemes, tls12, tls13, client_auth, certifier } = settings;
        let client_auth = client_auth.map(|ClientSettings { required, authorities, schemes }| {
            ClientAuth { required, authorities: copy(authorities), schemes }
        });
        let certifier = Arc::new(Process(certifier));
        TlsOptions { chain: copy(chain), rsa, schemes, tls12, tls13, client_auth, certifier }
    }
}

struct Port(AssertUnwindSafe<Arc<TlsPort>>);

#[rustler::resource_impl]
impl Resource for Port {}

/// The channel for the answer to one request.
struct Request(SyncSender<Result<Vec<u8>, String>>);

#[rustler::resource_impl]
impl Resource for Request {}

/// The certifier's process.
struct Process(LocalPid);

impl fmt::Debug for Process {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("certifier process")
    }
}

impl Process {
    fn ask(&self, question: impl for<'a> FnOnce(Env<'a>) -> Term<'a>) -> Result<Vec<u8>, String> {
        let (sender, answer) = sync_channel(1);
        let request = ResourceArc::new(Request(sender));
        OwnedEnv::new()
            .send_and_clear(&self.0, |env| {
                (atoms::ferric_tls(), request, question(env)).encode(env)
            })
            .map_err(|_| "the certificate was replaced during the handshake")?;
        answer.recv_timeout(ANSWER_TIMEOUT).map_err(|_| "the server is overloaded or stopping")?
    }
}

impl Certifier for Process {
    fn sign(&self, scheme: u16, message: &[u8]) -> Result<Vec<u8>, String> {
        self.ask(|env| (atoms::sign(), scheme, terms::binary(env, message)).encode(env))
    }

    fn verify_chain(&self, chain: &[&[u8]]) -> Result<(), String> {
        self.ask(|env| {
            let chain: Vec<_> = chain.iter().map(|der| terms::binary(env, der)).collect();
            (atoms::verify_chain(), chain).encode(env)
        })
        .map(drop)
    }

    fn verify_signature(
        &self,
        certificate: &[u8],
        scheme: u16,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), String> {
        self.ask(|env| {
            let [certificate, message, signature] =
                [certificate, message, signature].map(|bytes| terms::binary(env, bytes));
            (atoms::verify_signature(), certificate, scheme, message, signature).encode(env)
        })
        .map(drop)
    }

    fn generate_key(&self, group: u16) -> Result<KeyPair, String> {
        let answer = self.ask(|env| (atoms::generate_key(), group).encode(env))?;
        // The length of the public key in one byte, then both keys.
        let keys =
            answer.split_first().and_then(|(len, keys)| keys.split_at_checked((*len).into()));
        let (public, private) = keys.ok_or("the generated key pair is malformed")?;
        Ok(KeyPair { public: public.to_vec(), private: private.to_vec() })
    }

    fn shared_secret(&self, group: u16, private: &[u8], peer: &[u8]) -> Result<Vec<u8>, String> {
        self.ask(|env| {
            let [private, peer] = [private, peer].map(|bytes| terms::binary(env, bytes));
            (atoms::shared_secret(), group, private, peer).encode(env)
        })
    }
}

/// Accepts TLS clients on a listening socket. The caller may close its descriptor afterwards.
#[rustler::nif(schedule = "DirtyIo")]
fn serve_tls(
    clients: ResourceArc<Clients>,
    fd: RawFd,
    settings: Settings<'_>,
) -> Result<ResourceArc<Port>, String> {
    let port = duplicate(fd).and_then(|socket| clients.network.listen_tls(socket, settings.into()));
    port.map(|port| ResourceArc::new(Port(AssertUnwindSafe(port))))
        .map_err(|error| error.to_string())
}

#[rustler::nif(schedule = "DirtyIo")]
fn tls_configure(port: ResourceArc<Port>, settings: Settings<'_>) -> Result<Atom, String> {
    port.0.configure(settings.into()).map(|()| atoms::ok()).map_err(|error| error.to_string())
}

#[rustler::nif(schedule = "DirtyIo")]
fn tls_close(port: ResourceArc<Port>) -> Atom {
    port.0.close();
    atoms::ok()
}

#[rustler::nif]
fn tls_answer(request: ResourceArc<Request>, answer: Result<Binary<'_>, String>) -> Atom {
    // The handshake may have timed out.
    let _ = request.0.try_send(answer.map(|bytes| bytes.to_vec()));
    atoms::ok()
}
