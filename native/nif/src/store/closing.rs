//! Closes a store, and releases all that it has, whatever references to it remain.

use std::sync::{Arc, LazyLock};
use std::thread::Builder;

use ferric_engine::io::platform::trim_memory;
use ferric_engine::io::sim::SimIo;
use ferric_engine::{CloseError, Lsn, Options};
use ferric_server::archive::finish_archive;
use ferric_server::{Server, ServerOptions};
use rustler::{Atom, Encoder, Env, OwnedEnv, ResourceArc, Term};

use super::{Store, release};
use crate::cluster::DRAIN_TIMEOUT;
use crate::exits::ExitHook;
use crate::{atoms, memory, waiting};

/// An empty, closed server that answers for all closed stores.
static PLACEHOLDER: LazyLock<Option<Arc<Server>>> = LazyLock::new(|| {
    let mut engine = Options::new("closed", Arc::new(SimIo::new()));
    engine.shards = 1;
    engine.segment_size = 64 << 10;
    let options = ServerOptions { databases: 1, scripting: false, ..ServerOptions::default() };
    let server = ferric_server::open(engine, options).ok()?;
    server.engine().close().ok()?;
    Some(Arc::new(server))
});

/// What remains to be known of a closed store.
pub(crate) struct Closed {
    generation: u64,
    durable: Lsn,
}

impl Closed {
    pub(crate) fn is_durable(&self, generation: u64, position: Lsn) -> bool {
        generation == self.generation && position <= self.durable
    }
}

/// Closes a store whose process has ended without doing so.
fn close_in_background(store: ResourceArc<Store>) {
    if store.closed.get().is_some() {
        return;
    }
    let close = move || {
        if let Err(CloseError::Failed(reason)) = OwnedEnv::new().run(|env| store.close(env)) {
            log::error!("closing a store whose process was killed: {reason}");
        }
    };
    if let Err(error) = Builder::new().name("ferric-close".into()).spawn(close) {
        log::error!("a store stays open although its process was killed: {error}");
    }
}

/// Has the store closed when the calling process ends.
#[rustler::nif]
fn own(env: Env<'_>, store: ResourceArc<Store>) -> Atom {
    let owned = store.clone();
    *store.owner.lock() = ExitHook::new(env, move |_| close_in_background(owned));
    atoms::ok()
}

#[rustler::nif(schedule = "DirtyIo")]
fn close(env: Env<'_>, store: ResourceArc<Store>) -> Term<'_> {
    match store.close(env) {
        Ok(()) => atoms::ok().encode(env),
        Err(CloseError::Failed(reason)) => (atoms::error(), reason).encode(env),
    }
}

impl Store {
    fn close(&self, env: Env<'_>) -> Result<(), CloseError> {
        let mut owner = self.owner.lock();
        if self.closed.get().is_some() {
            return Ok(());
        }
        let server = self.server.load_full();
        let outcome = self.close_files(&server);
        let durable = server.engine().durable();
        let _ = self.closed.set(Closed { generation: server.generation(), durable });
        self.sessions.close(&server);
        self.workers.store(None);
        *owner = None;
        memory::leave(&server);
        if let Some(placeholder) = &*PLACEHOLDER {
            self.server.store(Arc::clone(placeholder));
        }
        waiting::deliver_here(env);
        release(server);
        trim_memory();
        outcome
    }

    fn close_files(&self, server: &Arc<Server>) -> Result<(), CloseError> {
        let cluster = self.cluster.swap(None);
        // Lets the other nodes' clients receive their replies, or move to the next leader.
        let _drain = cluster.is_some().then(|| server.drain(DRAIN_TIMEOUT));
        server.node.scripts.running.stop();
        cluster.iter().for_each(|cluster| cluster.links.stop());
        finish_archive(server);
        let Some(cluster) = cluster else { return server.engine().close() };
        cluster.node.close(server);
        Ok(())
    }
}
