//! Closes the connections whose tokens have ended.
//!
//! A token can end without any command on this node: it expires, or another node or a standby's
//! source revokes it. So each node periodically checks the tokens of its own clients. It asks the
//! first group's leader, because a follower's store may lack a new token.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use ferric_runtime::thread;

use super::holder;
use crate::execution::own_call::{ask_leader, waiting_for};
use crate::node::catalog::explain;
use crate::node::forward::round::replies_in;
use crate::node::server::Server;

/// The most tokens in one request to the leader.
const MAX_ASKED_TOKENS: usize = 1024;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

type Token = Arc<[u8]>;

/// Runs one review at a time, on a thread of its own.
#[derive(Default)]
pub struct Reviewer {
    is_running: AtomicBool,
    /// The last review has failed, and the log says so.
    is_failing: AtomicBool,
}

impl Reviewer {
    /// Starts a review if any client uses a token. Call it about once a second. `woken` is called
    /// on the review's thread after it has notified clients.
    pub fn start(self: &Arc<Self>, server: &Arc<Server>, woken: impl FnOnce() + Send + 'static) {
        let is_needed = server.clients().list().iter().any(|it| it.token_in_use().is_some());
        if !is_needed || self.is_running.swap(true, SeqCst) {
            return;
        }
        let reviewer = Arc::clone(self);
        let server = Arc::clone(server);
        let spawned = thread::Builder::named("ferric-tokens").spawn(move || {
            let outcome = review(&server, &mut waiting_for(&server, ANSWER_TIMEOUT));
            woken();
            reviewer.finish(outcome);
        });
        if let Err(error) = spawned {
            self.finish(Err(error.to_string()));
        }
    }

    fn finish(&self, outcome: Result<(), String>) {
        if !self.is_failing.swap(outcome.is_err(), SeqCst)
            && let Err(why) = outcome
        {
            log::warn!("cannot check the tokens of open connections, which stay open: {why}");
        }
        self.is_running.store(false, SeqCst);
    }
}

/// Checks all tokens in use. `wait` pauses for the leader's answer, and returns false to give up.
pub(crate) fn review(server: &Server, wait: &mut dyn FnMut() -> bool) -> Result<(), String> {
    let clients = server.clients().list();
    let tokens: BTreeSet<Token> = clients.iter().filter_map(|it| it.token_in_use()).collect();
    let tokens: Vec<Token> = tokens.into_iter().collect();
    for batch in tokens.chunks(MAX_ASKED_TOKENS) {
        let is_authority = server.serves() && server.groups().routes.load().is_in_first_group();
        let ended = if is_authority { look_up(server, batch)? } else { ask(server, batch, wait)? };
        for client in &clients {
            if client.token_in_use().is_some_and(|token| ended.contains(&token)) {
                client.revoke();
            }
        }
    }
    Ok(())
}

/// The tokens that have ended, by this node's store.
fn look_up(server: &Server, tokens: &[Token]) -> Result<BTreeSet<Token>, String> {
    let mut ended = BTreeSet::new();
    for token in tokens {
        if server.with_access(|access| holder(server, access, token)).map_err(explain)?.is_none() {
            ended.insert(Arc::clone(token));
        }
    }
    Ok(ended)
}

/// The tokens that have ended, by the leader's answer.
fn ask(
    server: &Server,
    tokens: &[Token],
    wait: &mut dyn FnMut() -> bool,
) -> Result<BTreeSet<Token>, String> {
    let mut args: Vec<&[u8]> = vec![b"FERRICSTORE.TOKEN", b"CHECK"];
    args.extend(tokens.iter().map(|token| &**token));
    let reply = ask_leader(server, "tokens", &args, wait)?;
    if !reply.starts_with(b"*") {
        // Only the code, because the rest may repeat the tokens.
        let code = reply.split(u8::is_ascii_whitespace).next().unwrap_or_default();
        return Err(format!("FERRICSTORE.TOKEN CHECK has replied {}", code.escape_ascii()));
    }
    let ended = tokens.iter().zip(replies_in(&reply)).filter(|(_, reply)| *reply == b":0\r\n");
    Ok(ended.map(|(token, _)| Arc::clone(token)).collect())
}
