//! Lua scripts: the script cache, the interpreter pool, and the running scripts.
//!
//! A script runs like a transaction: its writes take effect together at its end. So it can be
//! killed at any moment, and be rerun from its beginning when it needs a key from disk; the rerun
//! sees the same clock and the same random numbers. An error ends a script as in Redis: its earlier
//! writes are kept.

mod call;
mod known;
pub mod libraries;
pub mod limits;
pub mod load;
pub mod pool;
mod running;
pub mod shebang;
mod source;
pub mod stored;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use ferric_commands::Args;
use ferric_commands::table::CommandEntry;
use ferric_engine::Lsn;
use ferric_engine::account::{self, Purpose};
use ferric_lua::Digest;
use ferric_runtime::sync::RwLock;

use crate::forward::mesh::Mesh;
use known::{Published, Recent, ScriptCache};
use limits::Shares;
use pool::Pool;
use running::Running;

pub use call::{Call, Code};
pub use known::ScriptRef;
pub use libraries::{Function, Libraries, LibraryChange};
pub use running::{Kill, Kind, RunningFunction};
pub use source::Script;

const CACHE_FULL: &[u8] = b"OOM the script cache is full; clear it with SCRIPT FLUSH";
/// For a long command, the executor replaces this by the cause, or waits and runs it again.
const NO_MEMORY: &[u8] = b"ERR not enough memory";

/// The scripts of a server, and its libraries of functions.
pub struct Scripts {
    known: RwLock<ScriptCache>,
    recent: Recent,
    published: Arc<Published>,
    /// The function libraries, and the log position that their readers depend on.
    libraries: RwLock<(Arc<Libraries>, Lsn)>,
    /// A copy that is read without that lock: set under the read lock, cleared under the write lock.
    published_libraries: ArcSwapOption<(Arc<Libraries>, Lsn)>,
    pub pool: Pool,
    pub running: Running,
    /// Has another reference for each running script that may wait for the disk.
    cold_runs: Arc<()>,
    /// Whether scripts may call DEBUG, for tests of the replies that scripts receive.
    pub may_debug: AtomicBool,
    /// The other nodes get every script, so that EVALSHA works when one of them leads.
    mesh: Arc<Mesh>,
}

impl Scripts {
    pub fn new(enabled: bool, mesh: &Arc<Mesh>) -> Scripts {
        let known = ScriptCache::default();
        Scripts {
            published: Arc::clone(&known.published),
            known: RwLock::new(known),
            recent: Recent::new(),
            published_libraries: ArcSwapOption::empty(),
            libraries: RwLock::default(),
            pool: Pool::new(enabled),
            running: Running::default(),
            cold_runs: Arc::default(),
            may_debug: AtomicBool::default(),
            mesh: Arc::clone(mesh),
        }
    }

    /// Derives the limits on scripts, libraries and interpreters from a memory budget.
    pub fn size_by(&self, budget: u64) {
        self.pool.size_by(budget);
    }

    /// Those limits.
    pub fn shares(&self) -> Shares {
        self.pool.shares()
    }

    pub fn allow_debug(&self, allowed: bool) {
        self.may_debug.store(allowed, Relaxed);
    }

    /// Counts a script that may wait for the disk, until the result is dropped.
    pub fn begin_cold_run(&self) -> Arc<()> {
        Arc::clone(&self.cold_runs)
    }

    /// Whether a running script may wait for the disk.
    pub fn has_cold_run(&self) -> bool {
        Arc::strong_count(&self.cold_runs) > 1
    }

    /// The script with this digest.
    pub fn find(&self, digest: &Digest) -> Option<ScriptRef> {
        let script = self.published.find(digest).or_else(|| {
            let known = self.known.read();
            let script = known.get(digest)?;
            self.published.add(script);
            Some(Arc::clone(script).into())
        })?;
        script.note_use();
        Some(script)
    }

    /// Whether a command runs a script or a function with the `no-writes` flag.
    pub fn declares_no_writes(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        self.flags_of(entry, args).is_some_and(|flags| flags.no_writes)
    }

    /// Whether a command runs a script or a function that has flags, and not `no-writes`.
    pub fn declares_writes(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        self.flags_of(entry, args).is_some_and(|flags| !flags.compatible && !flags.no_writes)
    }

    fn flags_of(&self, entry: &CommandEntry, args: Args<'_>) -> Option<shebang::Flags> {
        match entry.command.name {
            "eval" => shebang::parse(args[1]).ok().map(|(flags, _)| flags),
            "evalsha" => {
                Digest::parse(args[1]).and_then(|digest| self.find(&digest)).map(|it| it.flags)
            }
            "fcall" => self.libraries().0.function(args[1]).map(|it| it.function().flags),
            _ => None,
        }
    }

    /// The script with this text, which is cached if it fits. `keep` pins it against eviction.
    ///
    /// # Errors
    /// The error line: the script does not compile, or cannot be pinned because the cache is full.
    pub fn learn(&self, source: &[u8], keep: bool) -> Result<ScriptRef, Vec<u8>> {
        if let Some(script) = self.recent.find(source).filter(|_| !keep) {
            script.note_use();
            return Ok(script);
        }
        let digest = Digest::of(source);
        let known = self.find(&digest);
        let is_new = known.as_ref().is_none_or(|script| keep && !script.loaded.load(Relaxed));
        let script = match known {
            Some(script) => script,
            None => {
                let script = self.compile(source, digest)?;
                match self.known.write().add(script, self.shares().scripts()) {
                    Ok(script) => script.into(),
                    Err(_) if keep => return Err(CACHE_FULL.to_vec()),
                    Err(uncached) => return Ok(uncached.into()),
                }
            }
        };
        if !keep {
            self.recent.add(&script);
        } else if !script.loaded.load(Relaxed) {
            self.known.write().keep(&script);
        }
        if is_new {
            self.mesh.share_script(source, keep);
        }
        Ok(script)
    }

    /// Adds a script that another node has compiled. If it does not fit, clients get NOSCRIPT
    /// later.
    pub fn adopt(&self, source: &[u8], keep: bool) {
        let Ok(script) = Script::new(source, Digest::of(source)) else { return };
        let mut known = self.known.write();
        if let Some(script) = known.add(script, self.shares().scripts()).ok().filter(|_| keep) {
            known.keep(&script);
        }
    }

    /// The function libraries, and the log position that their readers depend on.
    pub fn libraries(&self) -> (Arc<Libraries>, Lsn) {
        self.published_libraries.load().as_deref().cloned().unwrap_or_else(|| {
            let libraries = self.libraries.read();
            self.published_libraries.store(Some(Arc::new(libraries.clone())));
            libraries.clone()
        })
    }

    /// The function libraries, for a caller that sends no reply that depends on them.
    pub fn current_libraries(&self) -> Arc<Libraries> {
        Arc::clone(&self.libraries.read().0)
    }

    /// The number of function libraries.
    pub fn library_count(&self) -> usize {
        self.libraries.read().0.all().len()
    }

    /// All cached scripts.
    pub fn all(&self) -> Vec<Arc<Script>> {
        self.known.read().all()
    }

    /// A new script that is known to compile.
    fn compile(&self, source: &[u8], digest: Digest) -> Result<Script, Vec<u8>> {
        grant_copy(source.len())?;
        let script = Script::new(source, digest)?;
        let mut worker = self.pool.take()?;
        let compiled = worker.chunk(&script).map(|_| ());
        self.pool.put(worker);
        compiled.map(|()| script)
    }

    /// Whether a script with this digest is cached.
    pub fn knows(&self, digest: &Digest) -> bool {
        self.known.read().get(digest).is_some()
    }

    /// Clears the script cache on all nodes.
    pub fn flush(&self) {
        self.mesh.flush_scripts();
        self.flush_here();
    }

    /// Clears the script cache on this node only.
    pub fn flush_here(&self) {
        let old = self.known.write().clear();
        drop(old);
        self.pool.flush();
    }

    /// The number of scripts that have been evicted since the start.
    pub fn evicted(&self) -> u64 {
        self.known.read().evicted
    }

    /// Kills the script that has been running longest.
    pub fn kill(&self, kind: Kind) -> Kill {
        self.running.kill(kind)
    }

    /// The function that has been running longest, if one has been running for a while.
    pub fn running_function(&self) -> Option<RunningFunction> {
        self.running.function()
    }

    /// The kind of a script that has been running for at least `threshold`, if any.
    pub fn busy(&self, threshold: Duration) -> Option<Kind> {
        self.running.busy(threshold)
    }

    /// The number of cached scripts, their memory, and the interpreters' memory, in bytes.
    pub fn statistics(&self) -> (usize, usize, usize) {
        let (count, bytes) = self.known.read().statistics();
        (count, bytes, self.pool.memory())
    }

    /// The memory of cached scripts, libraries and idle interpreters, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let (_, sources, interpreters) = self.statistics();
        sources + interpreters + self.current_libraries().memory_bytes()
    }
}

/// Charges the running command for copies of source texts, `bytes` in all.
///
/// # Errors
/// The error line: the memory is denied.
pub fn grant_copy(bytes: usize) -> Result<(), Vec<u8>> {
    if account::grant(Purpose::Copies, bytes as u64) { Ok(()) } else { Err(NO_MEMORY.to_vec()) }
}
