//! What each thread notes about itself, and the samples that the watchdog takes of that.

use std::cell::Cell;
use std::marker::PhantomData;
use std::panic::Location;
use std::ptr::NonNull;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use parking_lot::Mutex;

use super::platform::{SystemThread, thread_tag};

/// The bit of a [`Holder`] that marks a reader.
const READER: usize = 1;
/// The bit of [`Record::command`] that marks [`super::finite`] work.
const FINITE: usize = 1 << (usize::BITS - 1);

/// Records are reused and never freed, so that a thread needs no reference count for its own. There
/// are as many as there have been threads at one time.
static REGISTRY: Mutex<Registry> =
    Mutex::new(Registry { used: Vec::new(), free: Vec::new(), last_id: 0 });

/// Serves all threads whose thread-local variables are being destroyed, and is never sampled.
static ENDING: Record = Record::new();

thread_local! {
    /// It has no destructor, which makes it cheap to read.
    static OWN: Cell<Option<&'static Record>> = const { Cell::new(None) };
    static REGISTRATION: Registration = Registration::new();
}

struct Registry {
    used: Vec<&'static Record>,
    free: Vec<&'static Record>,
    last_id: u64,
}

/// Returns a thread's record when the thread ends.
struct Registration(&'static Record);

impl Registration {
    fn new() -> Registration {
        let name = std::thread::current().name().map(str::to_owned);
        let system = SystemThread::current();
        let mut registry = REGISTRY.lock();
        let record = registry.free.pop().unwrap_or_else(|| Box::leak(Box::new(Record::new())));
        registry.last_id += 1;
        let identity = Identity { id: registry.last_id, tag: thread_tag(), name, system };
        *record.details.lock() = Details { identity: Some(identity), ..Details::NONE };
        registry.used.push(record);
        Registration(record)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        OWN.set(Some(&ENDING));
        let mut registry = REGISTRY.lock();
        registry.used.retain(|record| !std::ptr::eq(*record, self.0));
        registry.free.push(self.0);
    }
}

/// The calling thread's record.
#[inline]
pub(super) fn own() -> &'static Record {
    #[cold]
    fn register() -> &'static Record {
        let record = REGISTRATION.try_with(|registration| registration.0).unwrap_or(&ENDING);
        OWN.set(Some(record));
        record
    }
    OWN.get().unwrap_or_else(register)
}

/// Only its thread writes it. Aligned, so that no two threads write one cache line.
#[repr(align(128))]
pub(super) struct Record {
    progress: AtomicU64,
    /// How many commands have begun, without nested ones.
    commands: AtomicU64,
    /// The index of the running command plus one, or 0; and [`FINITE`].
    command: AtomicUsize,
    /// What [`super::expect_work`] has announced, and the value of `commands` at that time.
    expected_ms: AtomicU64,
    expected_by: AtomicU64,
    details: Mutex<Details>,
}

/// The part of a record that requests seldom write.
struct Details {
    identity: Option<Identity>,
    is_watched: bool,
    /// The outermost job, how many are running, and how many outermost ones have begun.
    job: Option<&'static str>,
    job_depth: usize,
    jobs: u64,
    wait: Option<Wait<HolderAddress>>,
    /// How many rests have begun.
    rests: u64,
    reacquired: usize,
}

impl Details {
    const NONE: Details = Details {
        identity: None,
        is_watched: false,
        job: None,
        job_depth: 0,
        jobs: 0,
        wait: None,
        rests: 0,
        reacquired: 0,
    };
}

#[derive(Clone)]
struct Identity {
    id: u64,
    tag: usize,
    name: Option<String>,
    system: SystemThread,
}

/// What a thread waits for, and where. `H` tells who holds a lock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wait<H> {
    pub kind: WaitKind<H>,
    pub at: &'static Location<'static>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum WaitKind<H> {
    /// For anything, and for any time.
    Rest,
    /// For a command or a job.
    Thread {
        what: &'static str,
    },
    Lock {
        lock: Lock,
        holder: H,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub address: usize,
    /// The type of what it protects.
    pub type_name: &'static str,
    /// Its holder never sleeps: see [`crate::sync::RwLock::brief`].
    pub is_brief: bool,
}

/// The part of a lock that names the thread which took it last.
#[derive(Debug, Default)]
pub(crate) struct Holder(AtomicUsize);

impl Holder {
    pub const fn new() -> Holder {
        Holder(AtomicUsize::new(0))
    }

    /// Passes on the guard of a lock that the calling thread has just taken.
    #[inline(always)]
    pub fn note_writer<G>(&self, guard: G) -> G {
        self.0.store(thread_tag(), Relaxed);
        guard
    }

    /// [`Holder::note_writer`] for a lock that others may hold too.
    #[inline(always)]
    pub fn note_reader<G>(&self, guard: G) -> G {
        self.0.store(thread_tag() | READER, Relaxed);
        guard
    }
}

/// Points to a [`Holder`] that a [`Waiting`] borrows.
#[derive(Clone, Copy)]
pub(super) struct HolderAddress(NonNull<Holder>);

// SAFETY: it stands for a shared reference to an atomic.
unsafe impl Send for HolderAddress {}

/// The value of a [`Holder`].
#[derive(Clone, Copy, Debug)]
pub(super) struct LastHolder {
    pub tag: usize,
    pub is_reader: bool,
}

/// Notes that the calling thread waits for a lock, until the result is dropped. The caller must not
/// leak it.
pub(crate) fn waiting_for_lock<'l, T: ?Sized>(
    address: usize,
    holder: &'l Holder,
    is_brief: bool,
    at: &'static Location<'static>,
) -> Waiting<'l> {
    let lock = Lock { address, type_name: std::any::type_name::<T>(), is_brief };
    let kind = WaitKind::Lock { lock, holder: HolderAddress(NonNull::from(holder)) };
    own().begin_wait(Wait { kind, at })
}

/// Notes that a condition variable has locked the mutex at this address again, which its [`Holder`]
/// does not show.
pub(crate) fn note_reacquired(address: usize) {
    own().details.lock().reacquired = address;
}

#[inline(always)]
fn increment(counter: &AtomicU64) {
    counter.store(counter.load(Relaxed).wrapping_add(1), Relaxed);
}

impl Record {
    const fn new() -> Record {
        Record {
            progress: AtomicU64::new(0),
            commands: AtomicU64::new(0),
            command: AtomicUsize::new(0),
            expected_ms: AtomicU64::new(0),
            expected_by: AtomicU64::new(0),
            details: Mutex::new(Details::NONE),
        }
    }

    #[inline(always)]
    pub fn advance(&self) {
        increment(&self.progress);
    }

    pub fn watch(&self) {
        self.details.lock().is_watched = true;
    }

    #[inline(always)]
    pub fn begin_command(&'static self, index: usize) -> RunningCommand {
        let outer = self.command.load(Relaxed);
        self.command.store(index + 1, Relaxed);
        increment(if outer == 0 { &self.commands } else { &self.progress });
        RunningCommand { record: self, outer, _local: PhantomData }
    }

    pub fn begin_job(&'static self, what: &'static str) -> RunningJob {
        let mut details = self.details.lock();
        if details.job_depth == 0 {
            details.job = Some(what);
            details.jobs += 1;
        }
        details.job_depth += 1;
        self.advance();
        RunningJob { record: self, _local: PhantomData }
    }

    pub fn renew_job(&self) {
        self.details.lock().jobs += 1;
        self.advance();
    }

    #[inline]
    pub fn begin_finite(&'static self) -> Finite {
        let outer = self.command.load(Relaxed);
        self.command.store(outer | FINITE, Relaxed);
        Finite { record: self, outer }
    }

    #[inline]
    pub fn expect_work(&self, time: Duration) {
        let time = time.max(self.expected());
        self.expected_ms.store(time.as_millis().try_into().unwrap_or(u64::MAX), Relaxed);
        self.expected_by.store(self.commands.load(Relaxed), Relaxed);
    }

    /// What the running command has announced.
    #[inline]
    fn expected(&self) -> Duration {
        let is_current = self.command.load(Relaxed) != 0
            && self.expected_by.load(Relaxed) == self.commands.load(Relaxed);
        Duration::from_millis(if is_current { self.expected_ms.load(Relaxed) } else { 0 })
    }

    pub fn begin_wait<'l>(&'static self, wait: Wait<HolderAddress>) -> Waiting<'l> {
        let mut details = self.details.lock();
        let outer = details.wait;
        if matches!(wait.kind, WaitKind::Rest) {
            details.rests += 1;
            details.reacquired = 0;
            // A wait for another thread sleeps in one of this crate's waits.
            details.wait = outer.or(Some(wait));
        } else {
            details.wait = Some(wait);
        }
        Waiting { record: self, outer, _borrow: PhantomData }
    }

    fn sample(&self) -> Option<Sample> {
        let details = self.details.lock();
        let Identity { id, tag, name, system } = details.identity.clone()?;
        let wait = details.wait.map(|Wait { kind, at }| {
            let kind = match kind {
                WaitKind::Rest => WaitKind::Rest,
                WaitKind::Thread { what } => WaitKind::Thread { what },
                WaitKind::Lock { lock, holder } => {
                    // SAFETY: a `Waiting` borrows the lock, and its destructor removes the address
                    // under `details`, which is locked here.
                    let value = unsafe { holder.0.as_ref() }.0.load(Relaxed);
                    let holder =
                        LastHolder { tag: value & !READER, is_reader: value & READER != 0 };
                    WaitKind::Lock { lock, holder }
                }
            };
            Wait { kind, at }
        });
        let Details { is_watched, job, jobs, rests, reacquired, .. } = *details;
        drop(details);
        let commands = self.commands.load(Relaxed);
        let command = self.command.load(Relaxed);
        Some(Sample {
            id,
            tag,
            name,
            system,
            sleeps: None,
            expected: self.expected(),
            processor_time: system.processor_time(),
            progress: self.progress.load(Relaxed).wrapping_add(commands),
            commands,
            jobs,
            rests,
            command: (command & !FINITE).checked_sub(1),
            job,
            is_watched,
            is_finite: command & FINITE != 0,
            wait,
            reacquired,
        })
    }
}

/// See [`super::command`].
#[must_use]
pub struct RunningCommand {
    record: &'static Record,
    outer: usize,
    _local: PhantomData<*const ()>,
}

impl Drop for RunningCommand {
    #[inline(always)]
    fn drop(&mut self) {
        self.record.command.store(self.outer, Relaxed);
    }
}

/// See [`super::job`].
#[must_use]
pub struct RunningJob {
    record: &'static Record,
    _local: PhantomData<*const ()>,
}

impl Drop for RunningJob {
    fn drop(&mut self) {
        let mut details = self.record.details.lock();
        details.job_depth -= 1;
        if details.job_depth == 0 {
            details.job = None;
        }
    }
}

pub(super) struct Finite {
    record: &'static Record,
    outer: usize,
}

impl Drop for Finite {
    #[inline]
    fn drop(&mut self) {
        self.record.command.store(self.outer, Relaxed);
        self.record.advance();
    }
}

/// Notes a wait until it is dropped.
#[must_use]
pub struct Waiting<'l> {
    record: &'static Record,
    /// Never the wait for a lock, since nothing else is noted during one.
    outer: Option<Wait<HolderAddress>>,
    _borrow: PhantomData<(&'l Holder, *const ())>,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.record.details.lock().wait = self.outer;
    }
}

/// A thread at one moment.
#[derive(Clone, Debug, Default)]
pub(super) struct Sample {
    /// Unlike the tag, it is never reused.
    pub id: u64,
    pub tag: usize,
    /// `None` for a thread that other code has started, such as a scheduler of the Erlang VM.
    pub name: Option<String>,
    pub system: SystemThread,
    /// See [`Sample::count_sleeps`].
    pub sleeps: Option<u64>,
    pub expected: Duration,
    pub processor_time: Option<Duration>,
    pub progress: u64,
    pub commands: u64,
    pub jobs: u64,
    pub rests: u64,
    pub command: Option<usize>,
    pub job: Option<&'static str>,
    pub is_watched: bool,
    pub is_finite: bool,
    pub wait: Option<Wait<LastHolder>>,
    /// The address of a mutex that the thread may hold: see [`note_reacquired`].
    pub reacquired: usize,
}

impl Sample {
    /// Asks the kernel how often a background thread has slept, since its sockets and libraries
    /// wait without this crate. That costs a file's read, so only suspects are asked about.
    pub fn count_sleeps(&mut self, earlier: Option<&Sample>) {
        let Some(earlier) = earlier.filter(|_| self.is_watched && self.command.is_none()) else {
            return;
        };
        if self.processor_time == earlier.processor_time {
            self.sleeps = earlier.sleeps;
        } else if self.progress == earlier.progress && self.rests == earlier.rests {
            self.sleeps = self.system.sleeps();
        }
    }
}

pub(super) fn sample_all() -> Vec<Sample> {
    let records = REGISTRY.lock().used.clone();
    records.into_iter().filter_map(Record::sample).collect()
}
