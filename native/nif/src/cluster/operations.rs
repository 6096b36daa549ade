//! The operator's commands, and the requests by which nodes pass them to each other.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use ferric_cluster::machine::Peer;
use ferric_cluster::{Command, Refusal};
use ferric_server::forward::Busy;
use parking_lot::Mutex;
use rustler::types::LocalPid;
use rustler::{Binary, Encoder, Env, NifTaggedEnum, OwnedEnv, Resource, ResourceArc, Term};

use super::{ClusterNode, DRAIN_TIMEOUT};
use crate::terms::binary;
use crate::{atoms, waiting};

/// How long a request from another node waits for Elixir's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(NifTaggedEnum)]
#[rustler(decode)]
enum Operation {
    Add(String, String),
    Replace(String),
    Promote(String),
    Remove(String),
    Transfer(Option<String>),
    CheckFinalize,
    Finalize,
    Recover,
    Bootstrap,
    AcceptCopy,
}

#[derive(NifTaggedEnum)]
#[rustler(encode)]
enum Outcome {
    Ok,
    NotYet(String),
    Error(String),
}

/// The process that answers other nodes.
#[derive(Default)]
pub(super) struct Responder(Mutex<Option<LocalPid>>);

/// Receives the response to one request.
struct Caller(SyncSender<Vec<u8>>);

#[rustler::resource_impl]
impl Resource for Caller {}

impl Responder {
    /// Must not be called on a scheduler.
    pub(super) fn ask(&self, request: &[u8]) -> Option<Vec<u8>> {
        let pid = (*self.0.lock())?;
        let (sender, response) = sync_channel(1);
        let caller = ResourceArc::new(Caller(sender));
        let sent = OwnedEnv::new().send_and_clear(&pid, |env| {
            (atoms::ferric_request(), caller, binary(env, request)).encode(env)
        });
        sent.ok().and_then(|()| response.recv_timeout(RESPONSE_TIMEOUT).ok())
    }
}

#[rustler::nif(schedule = "DirtyIo")]
fn cluster_run(env: Env<'_>, node: ResourceArc<ClusterNode>, operation: Operation) -> Outcome {
    let command = match operation {
        Operation::Add(name, address) => Command::Add(name, address),
        Operation::Replace(name) => Command::Replace(name),
        Operation::Promote(name) => Command::Promote(name),
        Operation::Remove(name) => Command::Remove(name),
        Operation::Transfer(name) => Command::Transfer(name),
        Operation::CheckFinalize => Command::CheckFinalize,
        Operation::Finalize => Command::Finalize,
        Operation::Recover => Command::Recover,
        Operation::Bootstrap => Command::Bootstrap,
        Operation::AcceptCopy => Command::AcceptCopy,
    };
    let server = node.server().filter(|_| matches!(command, Command::Transfer(_)));
    let outcome = match server.as_ref().map(|server| server.drain(DRAIN_TIMEOUT)).transpose() {
        Ok(_drain) => node.node.run(command),
        Err(Busy) => Err(Refusal::NotYet("a long command is still running on the leader".into())),
    };
    waiting::deliver_here(env);
    match outcome {
        Ok(()) => Outcome::Ok,
        Err(Refusal::NotYet(reason)) => Outcome::NotYet(reason),
        Err(Refusal::Invalid(reason)) => Outcome::Error(reason),
    }
}

#[rustler::nif(schedule = "DirtyIo")]
fn cluster_request<'a>(
    env: Env<'a>,
    node: ResourceArc<ClusterNode>,
    peer: (String, String),
    request: Binary<'a>,
    timeout_ms: u64,
) -> Result<Term<'a>, String> {
    let peer = Peer { name: peer.0, address: peer.1 };
    let response = node.node.request(&peer, &request, Duration::from_millis(timeout_ms));
    response.map(|bytes| binary(env, &bytes)).map_err(|error| error.to_string())
}

#[rustler::nif]
fn cluster_accept_requests(env: Env<'_>, node: ResourceArc<ClusterNode>) -> Outcome {
    *node.responder.0.lock() = Some(env.pid());
    Outcome::Ok
}

#[rustler::nif(schedule = "DirtyCpu")]
fn cluster_respond(caller: ResourceArc<Caller>, response: Binary<'_>) -> Outcome {
    // The caller may have given up.
    let _ = caller.0.try_send(response.to_vec());
    Outcome::Ok
}
