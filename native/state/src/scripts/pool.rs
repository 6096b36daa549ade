//! The pool of idle Lua interpreters.
//!
//! A thread that runs short scripts keeps one for itself. Long scripts borrow the spare ones, and
//! also compile for a thread's own interpreter what that thread has no time for.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::account::{self, Purpose};
use ferric_lua::{Allowance, Chunk, Digest, DigestBuildHasher, Interpreter, Registered};
use ferric_resp::{Encoder, Protocol};
use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

use super::libraries::Library;
use super::limits::{LONG_LIMITS, MIN_OWN_BYTES, Shares};
use super::{Code, Script};
use crate::base::errors::OwnError;
use crate::base::options::REDIS_VERSION;
use crate::base::striped::{Striped, thread_number};

/// An interpreter that has compiled more scripts and libraries than this is not reused.
const MAX_CHUNKS: usize = 2_000;
/// Maximum memory of an idle interpreter, in bytes.
const MAX_MEMORY: usize = 16 << 20;

/// The meter of an interpreter, which charges it to the running command.
pub fn grant_interpreter(bytes: usize) -> bool {
    account::grant(Purpose::Scripts, bytes as u64)
}

/// An interpreter and the scripts that it has compiled.
pub struct Worker {
    pub interpreter: Interpreter,
    chunks: HashMap<Digest, Chunk, DigestBuildHasher>,
    /// Reusable buffers for the reply of a script and for the replies of its commands.
    pub replies: [Encoder; 2],
    /// The functions of the loaded libraries, by library ID and function name.
    libraries: HashMap<u64, HashMap<String, Chunk>>,
    /// The pool's generation when the interpreter was created.
    generation: u64,
    /// The number of the thread to which it returns.
    owner: Option<usize>,
}

impl Worker {
    /// Whether the interpreter has loaded a library.
    pub(super) fn has(&self, library: &Library) -> bool {
        self.libraries.contains_key(&library.id)
    }

    /// Returns a function of a library, and loads the library from its `text` if necessary.
    ///
    /// # Errors
    /// The error line.
    pub fn function(
        &mut self,
        library: &Library,
        text: &[u8],
        name: &str,
    ) -> Result<Chunk, Vec<u8>> {
        if !self.has(library) {
            self.load_library(library.id, &text[library.start..], &LONG_LIMITS)?;
        }
        let function = self.libraries[&library.id].get(name);
        let other =
            || b"ERR the library registered different functions when it was first loaded".to_vec();
        function.copied().ok_or_else(other)
    }

    /// Loads a library into this interpreter, and returns its functions.
    ///
    /// # Errors
    /// The error line.
    pub(super) fn load_library(
        &mut self,
        id: u64,
        code: &[u8],
        allowance: &Allowance,
    ) -> Result<Vec<Registered>, Vec<u8>> {
        let functions = self.metered(|interpreter| interpreter.load_library(code, allowance))?;
        let by_name = functions.iter().map(|it| (it.name.clone(), it.function)).collect();
        self.libraries.insert(id, by_name);
        Ok(functions)
    }

    fn metered<R>(&self, compile: impl FnOnce(&Interpreter) -> R) -> R {
        self.interpreter.set_meter(Some(grant_interpreter));
        let compiled = compile(&self.interpreter);
        self.interpreter.set_meter(None);
        compiled
    }

    /// Whether a script is compiled already, or is short enough to compile while other clients
    /// wait.
    pub(super) fn has_compiled(&self, script: &Script) -> bool {
        /// Maximum bytes of such a short script.
        const MAX_QUICK_SCRIPT_BYTES: usize = 16 << 10;
        script.source.len() <= MAX_QUICK_SCRIPT_BYTES || self.chunks.contains_key(&script.digest)
    }

    /// The script, compiled.
    ///
    /// # Errors
    /// The error line.
    pub fn chunk(&mut self, script: &Script) -> Result<Chunk, Vec<u8>> {
        if let Some(chunk) = self.chunks.get(&script.digest) {
            return Ok(*chunk);
        }
        let chunk = self.metered(|interpreter| script.compile(interpreter))?;
        self.chunks.insert(script.digest, chunk);
        Ok(chunk)
    }
}

/// Idle interpreters.
pub struct Pool {
    /// Whether scripts may be run at all.
    enabled: bool,
    /// Boxed, because they are moved twice for each script.
    own: Box<Striped<Mutex<Option<Box<Worker>>>>>,
    #[expect(clippy::vec_box)]
    spare: Mutex<Vec<Box<Worker>>>,
    /// Incremented by SCRIPT FLUSH. An interpreter of an earlier generation is not reused.
    generation: AtomicU64,
    /// The store's memory budget.
    budget: AtomicU64,
}

impl Pool {
    pub(super) fn new(enabled: bool) -> Pool {
        Pool {
            enabled,
            own: Box::default(),
            spare: Mutex::default(),
            generation: AtomicU64::default(),
            budget: AtomicU64::new(u64::MAX),
        }
    }

    pub(super) fn size_by(&self, budget: u64) {
        self.budget.store(budget, Relaxed);
    }

    pub(super) fn shares(&self) -> Shares {
        Shares(self.budget.load(Relaxed))
    }

    /// # Errors
    /// The error line: scripts are turned off.
    pub fn check_enabled(&self) -> Result<(), Vec<u8>> {
        if self.enabled {
            return Ok(());
        }
        Err(OwnError::ScriptingOff.text().into())
    }

    /// Takes an idle interpreter, or creates one.
    ///
    /// # Errors
    /// The error line: scripts are turned off.
    pub fn take(&self) -> Result<Box<Worker>, Vec<u8>> {
        self.check_enabled()?;
        let own = self.own.own().lock().take();
        if let Some(worker) = own.or_else(|| self.spare.lock().pop()) {
            return Ok(worker);
        }
        let generation = self.generation.load(Relaxed);
        let interpreter = Interpreter::new(REDIS_VERSION);
        Ok(Box::new(Worker {
            interpreter,
            chunks: HashMap::default(),
            replies: [Encoder::new(Protocol::Resp2), Encoder::new(Protocol::Resp2)],
            libraries: HashMap::default(),
            generation,
            owner: None,
        }))
    }

    /// [`Pool::take`] for a run of `code`. `None` if that has to be prepared in a `long` run first.
    /// The client keeps `unprepared` until then: the thread whose interpreter needs the code.
    ///
    /// # Errors
    /// The error line: scripts are turned off.
    pub fn take_for(
        &self,
        code: Code<'_>,
        long: bool,
        unprepared: &mut Option<usize>,
    ) -> Result<Option<Box<Worker>>, Vec<u8>> {
        if long {
            let worker = unprepared.take().and_then(|thread| self.own.of(thread).lock().take());
            return worker.map_or_else(|| self.take(), Ok).map(Some);
        }
        // A worker thread also tries a short run first, which its own interpreter might manage.
        if unprepared.is_some() {
            return Ok(None);
        }
        let mut worker = self.take()?;
        worker.owner.get_or_insert_with(thread_number);
        if code.is_ready_in(&worker) {
            return Ok(Some(worker));
        }
        *unprepared = worker.owner;
        self.put(worker);
        Ok(None)
    }

    /// Returns an interpreter to the pool.
    pub fn put(&self, mut worker: Box<Worker>) {
        /// Maximum capacity that a reply buffer keeps, in bytes.
        const KEPT_REPLY_BYTES: usize = 16 << 10;
        worker.replies.iter_mut().for_each(|reply| reply.clear_to(KEPT_REPLY_BYTES));
        let chunks = worker.chunks.len() + worker.libraries.len();
        let bytes = worker.interpreter.memory();
        if chunks > MAX_CHUNKS || bytes > MAX_MEMORY {
            return;
        }
        // Checked under a lock that a flush takes afterwards. Interpreters are freed outside it.
        let is_current = |worker: &Worker| worker.generation == self.generation.load(Relaxed);
        let is_small = bytes <= MIN_OWN_BYTES || bytes <= self.shares().own_interpreter();
        if let Some(owner) = worker.owner.filter(|_| is_small) {
            let mut own = self.own.of(owner).lock();
            if !is_current(&worker) {
                return;
            }
            // The owner may have used a substitute, which has compiled less.
            let Some(substitute) = own.replace(worker) else { return };
            worker = substitute;
        }
        worker.owner = None;
        let mut spare = self.spare.lock();
        if is_current(&worker)
            && memory_of(&spare) + worker.interpreter.memory() <= self.shares().spare_interpreters()
        {
            spare.push(worker);
        }
    }

    /// Discards all compiled scripts.
    pub(super) fn flush(&self) {
        self.generation.fetch_add(1, Relaxed);
        let mut old = std::mem::take(&mut *self.spare.lock());
        old.extend(self.own.all().filter_map(|own| own.lock().take()));
    }

    /// Memory of the idle interpreters, in bytes.
    pub(super) fn memory(&self) -> usize {
        let own: usize = self.own.all().map(|own| memory_of(own.lock().as_slice())).sum();
        own + memory_of(&self.spare.lock())
    }
}

fn memory_of(workers: &[Box<Worker>]) -> usize {
    workers.iter().map(|worker| worker.interpreter.memory()).sum()
}
