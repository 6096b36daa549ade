//! Power cuts.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::crash::large::{Halt, LargePlan, LargeStore, RequiredWrites, TierStats, limit_memory};
use crate::disk::{CuttableDisk, DiskError, Mount};
use crate::rng::Rng;
use crate::server::{Durability, Product, Scratch, Server, ServerError, Settings};

/// The disk's size in bytes. Most of it is never written.
const DISK_SIZE: u64 = 1 << 30;

/// Keys of all writers together, with 2,050 bytes each.
const KEYS: u32 = 24_000;

/// Rounds per disk. Limited because each round copies everything written to the disk so far.
const ROUNDS_PER_DISK: u64 = 10;

/// The shortest and the longest time under load, in milliseconds.
const LOAD_MS: (u64, u64) = (20, 1200);

/// Time for clients to read the replies that the server sent before it was paused.
const DRAIN: Duration = Duration::from_millis(50);

/// The values of `FERRICSTORE_IO`, each of which writes frames in another way. Disks use them in
/// turn.
const BACKENDS: [&str; 3] = ["auto", "uring", "posix"];

/// The test's parameters.
#[derive(Debug, Clone)]
pub struct CutPlan {
    /// The server under test.
    pub product: Product,
    /// The server's configured durability. The checks always require [`Durability::Synced`].
    pub durability: Durability,
    /// Whether to request checkpoints and compactions.
    pub maintenance: bool,
    /// Writing connections, at most [`crate::crash::MAX_WRITERS`].
    pub writers: usize,
    /// Reading connections.
    pub readers: usize,
}

/// Why the test did not pass.
#[derive(Debug, thiserror::Error)]
pub enum CutError {
    /// The server violated a guarantee.
    #[error("{0}")]
    Broken(String),
    /// The disk could not be made or copied.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A server could not be started.
    #[error(transparent)]
    Server(#[from] ServerError),
    /// A file operation failed.
    #[error("{0}: {1}")]
    File(PathBuf, std::io::Error),
}

/// Cuts the power `rounds` times; calls `passed` after each. With `keep` the disk of a failure is
/// kept.
///
/// # Errors
/// See [`CutError`].
pub fn run(
    plan: &CutPlan,
    rounds: u64,
    rng: &mut Rng,
    keep: bool,
    mut passed: impl FnMut(),
) -> Result<(), CutError> {
    let mut left = rounds;
    let per_disk = ROUNDS_PER_DISK.min(rounds.div_ceil(BACKENDS.len() as u64));
    for backend in BACKENDS.into_iter().cycle().take(rounds.div_ceil(per_disk.max(1)) as usize) {
        let count = left.min(per_disk);
        let mut scratch = scratch()?;
        let result = on_one_disk(plan, backend, count, rng.fork(), scratch.path(), &mut passed);
        if keep && matches!(result, Err(CutError::Broken(_))) {
            scratch.keep();
            println!("the disk as it was then is kept in {}", copy_of(scratch.path()).display());
        }
        result?;
        left -= count;
    }
    Ok(())
}

/// A directory for the images.
pub(super) fn scratch() -> Result<Scratch, CutError> {
    Scratch::new("disk").map_err(|error| CutError::File(PathBuf::from("scratch directory"), error))
}

fn copy_of(scratch: &Path) -> PathBuf {
    scratch.join("copy.img")
}

fn on_one_disk(
    plan: &CutPlan,
    backend: &'static str,
    rounds: u64,
    mut rng: Rng,
    scratch: &Path,
    passed: &mut impl FnMut(),
) -> Result<(), CutError> {
    let disk = CuttableDisk::new(scratch, DISK_SIZE)?;
    let large = LargePlan {
        writers: plan.writers,
        readers: plan.readers,
        keys: KEYS,
        maintenance: plan.maintenance,
    };
    let mut store = LargeStore::new(large, rng.fork());
    let usual = settings(plan, disk.path(), &scratch.join("server"));
    let server = Server::start(Settings { io: backend, ..usual })?;
    store.fill(server.port()).map_err(CutError::Broken)?;
    let verified = store.verify(server.port(), &store.everything(), false);
    store.restart(verified.map_err(CutError::Broken)?);
    // The initial data is not under test, so it is synced here: Redis, which is tested as well, may
    // take a second to do so.
    disk.sync()?;
    for _ in 0..rounds {
        round(plan, &disk, &server, &mut store, &mut rng, scratch)?;
        passed();
    }
    Ok(())
}

/// The settings of a server with its data on the disk mounted at `disk`. Its other files are off
/// that disk, with the prefix `aside`.
pub(super) fn settings(plan: &CutPlan, disk: &Path, aside: &Path) -> Settings {
    let data = disk.join("data");
    let mut settings = Settings::new(plan.product.clone(), plan.durability, data);
    settings.aside = Some(aside.to_owned());
    limit_memory(&mut settings);
    settings
}

fn round(
    plan: &CutPlan,
    disk: &CuttableDisk,
    server: &Server,
    store: &mut LargeStore,
    rng: &mut Rng,
    scratch: &Path,
) -> Result<(), CutError> {
    let time = Duration::from_millis(rng.between(LOAD_MS.0, LOAD_MS.1));
    let copy = copy_of(scratch);
    let loaded = store.load(server.port(), time, |halt| cut(server, disk, &copy, halt));
    let (proof, after) = loaded.map_err(CutError::Broken)?;
    let proof = proof?;
    let began = Instant::now();
    let stats = open_copy(plan, store, &proof, &copy, scratch)?;
    let took = began.elapsed();
    fs::remove_file(&copy).map_err(|error| CutError::File(copy, error))?;
    let (acknowledged, _) = store.counts();
    println!(
        "after {} ms and {acknowledged} writes: {stats}; checked in {:.1} s",
        time.as_millis(),
        took.as_secs_f64()
    );
    let verified = store.verify(server.port(), &after, false).map_err(CutError::Broken)?;
    store.restart(verified);
    Ok(())
}

/// Pauses the server, copies its disk, and resumes it. Returns the writes that the copy must
/// contain.
fn cut(
    server: &Server,
    disk: &CuttableDisk,
    copy: &Path,
    halt: &Halt<'_>,
) -> Result<RequiredWrites, CutError> {
    server.pause()?;
    std::thread::sleep(DRAIN);
    // Every reply that the clients have by now was sent before the pause.
    let proof = halt.until_now();
    halt.announce();
    let copied = disk.copy(copy);
    server.resume();
    copied?;
    Ok(proof)
}

/// Opens a copy of the disk with another server and checks its data.
fn open_copy(
    plan: &CutPlan,
    store: &LargeStore,
    proof: &RequiredWrites,
    copy: &Path,
    scratch: &Path,
) -> Result<TierStats, CutError> {
    let mount = Mount::direct(copy, &scratch.join("copy"))?;
    let server = Server::start(settings(plan, mount.path(), &scratch.join("copy-server")));
    // A store that does not open after a power cut is a test failure, not a setup error.
    let server = server.map_err(|error| CutError::Broken(error.to_string()))?;
    store.verify(server.port(), proof, false).map_err(CutError::Broken)?;
    let stats = server.connect().and_then(|mut client| TierStats::of(&mut client));
    let stats = stats.map_err(|error| CutError::Broken(format!("INFO: {error}")))?;
    server.kill();
    Ok(stats)
}
