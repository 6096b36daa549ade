//! Runs long commands on the store's workers, because the VM needs its dirty schedulers to collect
//! large heaps.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use ferric_engine::Interruptible;
use ferric_server::clients;
use ferric_server::errors::OwnError;
use rustler::{Atom, Encoder, Env, NifResult, OwnedEnv, Resource, ResourceArc, Term};

use crate::atoms;
use crate::execute::{closing_reply, run_one};
use crate::session::Client;

/// A command that has been given to a worker.
struct LongCall(Arc<clients::Client>);

#[rustler::resource_impl]
impl Resource for LongCall {}

/// Starts a command. Unless it is cancelled, the caller gets what `call` would have returned,
/// tagged with `reference`. Returns nil if the session has ended.
#[rustler::nif]
fn call_long<'a>(
    env: Env<'a>,
    client: ResourceArc<Client>,
    command: Term<'a>,
    reference: Term<'a>,
) -> NifResult<Term<'a>> {
    let Some((state, workers)) = client.state()?.zip(client.store.workers.load_full()) else {
        return Ok(atoms::nil().encode(env));
    };
    let shared = Arc::clone(state.session.client());
    if !state.session.has_pending_outcome() {
        shared.cancellation.allow();
    }
    drop(state);
    let call = ResourceArc::new(LongCall(Arc::clone(&shared)));
    let (caller, client, request) = (env.pid(), client.clone(), OwnedEnv::new());
    let command = request.save(command);
    // Sending hands the whole environment over, so the reply has one of its own.
    let mut response = OwnedEnv::new();
    let reference = response.save(reference);
    workers.run(move || {
        if !shared.cancellation.forbid() {
            return;
        }
        let watched = Arc::clone(&shared);
        let _reads = Interruptible::begin(Box::new(move || watched.cancellation.is_cancelled()));
        let message = response.run(|env| {
            let run = || request.run(|own| run_one(env, &client, command.load(own), true));
            let outcome = catch_unwind(AssertUnwindSafe(run)).ok().and_then(Result::ok);
            let outcome = outcome.unwrap_or_else(|| closing_reply(env, OwnError::Internal));
            client.release_if_ended(env);
            response.save((reference.load(env), outcome).encode(env))
        });
        if shared.cancellation.forbid() {
            // An error means that the caller has exited.
            let _ = response.send_and_clear(&caller, |env| message.load(env));
        }
    });
    Ok(call.encode(env))
}

/// Returns true if the command has no effect and sends no message. Its session must be closed then.
#[rustler::nif]
fn cancel_call(call: ResourceArc<LongCall>) -> bool {
    call.0.cancellation.cancel()
}

/// Asks the leader to kill the script that it runs for a session, which then replies with an error.
#[rustler::nif]
fn cancel_script(client: ResourceArc<Client>) -> NifResult<Atom> {
    client.state()?.inspect(|state| state.session.forward.cancel_script());
    Ok(atoms::ok())
}
