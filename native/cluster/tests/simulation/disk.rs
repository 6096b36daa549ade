//! A node's data directory, on a disk that can fail or lose power within any call.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use ferric_consensus::member::{Member, MemberFile};
use ferric_engine::io::sim::{Fault, SimIo};
use ferric_engine::io::{Io, OpenMode};
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread;

use crate::model::Log;

pub const DIR: &str = "/node";
/// The maximum number of crash images from which the result of a power cut is drawn.
const IMAGES: usize = 6;
/// One in this many writes of a store's own threads takes time, up to the bound below. Otherwise
/// a compaction or a checkpoint would always fit between two steps of the world.
const SLOW_CALL_RARITY: u32 = 16;
const MAX_CALL_MS: u64 = 30;

/// The scheduled and active faults of a disk.
#[derive(Default)]
pub struct FaultPlan {
    /// Power is lost after this many more calls. The second number selects what survives.
    pub power_cut: Option<(u64, u64)>,
    /// One call fails after this many others.
    pub error: Option<(u64, Fault)>,
    /// All writes fail.
    pub is_failing: bool,
    /// The disk's contents after a power cut. The node's later actions are discarded.
    left: Option<SimIo>,
}

impl FaultPlan {
    pub fn is_off(&self) -> bool {
        self.left.is_some()
    }
}

/// The contents of a store's directory.
#[derive(Clone, Default)]
pub struct Image {
    pub files: Vec<(PathBuf, Vec<u8>)>,
    pub log: Log,
}

pub struct Disk {
    pub io: SimIo,
    pub fault_plan: Arc<Mutex<FaultPlan>>,
    /// The logs of model stores, by directory. They are kept out of `io` for speed.
    pub logs: BTreeMap<PathBuf, Rc<RefCell<Log>>>,
    /// The backups of real stores that are on this disk, as they were taken.
    pub backups: Rc<RefCell<Vec<(PathBuf, Image)>>>,
    pub is_full: bool,
    /// It has been full since it was powered on.
    pub was_full: bool,
    /// The store's writes do not complete before this time.
    pub hung_until: u64,
}

impl Disk {
    pub fn new() -> Disk {
        // Markers hold the birth time of files, which must be the same when a seed is repeated.
        // Seeds run in parallel. A real lock keeps them from meeting at the disk's simulated one,
        // which a simulation would take for a deadlock.
        static EMPTY: LazyLock<std::sync::Mutex<SimIo>> = LazyLock::new(|| SimIo::new().into());
        let io = EMPTY.lock().expect("not poisoned").snapshot();
        Disk::of(io)
    }

    fn of(io: SimIo) -> Disk {
        let fault_plan = Arc::<Mutex<FaultPlan>>::default();
        let (shared, world) = (Arc::clone(&fault_plan), thread::current().id());
        io.on_call(Box::new(move |io, call| {
            if thread::current().id() != world && fastrand::u32(..SLOW_CALL_RARITY) == 0 {
                thread::sleep(Duration::from_millis(fastrand::u64(1..MAX_CALL_MS)));
            }
            let mut fault_plan = shared.lock();
            if fault_plan.is_failing {
                io.fail_at(call, Fault::Eio);
            }
            if fault_plan.is_off() {
                return;
            }
            if let Some(seed) = count_down(&mut fault_plan.power_cut) {
                fault_plan.left = Some(after_power_cut(io, seed));
            } else if let Some(fault) = count_down(&mut fault_plan.error) {
                io.fail_at(call, fault);
            }
        }));
        let (logs, backups) = Default::default();
        Disk { io, fault_plan, logs, backups, is_full: false, was_full: false, hung_until: 0 }
    }

    /// The whole disk at this instant, as a copy of its files or a snapshot of its volume.
    pub fn duplicate(&self, has_new_files: bool) -> Disk {
        let io = if has_new_files { self.io.copy_of_files() } else { self.io.volume_snapshot() };
        let copy = |log: &RefCell<Log>| Rc::new(log.clone());
        let logs = self.logs.iter().map(|(dir, log)| (dir.clone(), copy(log))).collect();
        Disk { logs, ..Disk::of(io) }
    }

    pub fn is_off(&self) -> bool {
        self.fault_plan.lock().is_off()
    }

    /// Whether a call may have failed since the disk was powered on.
    pub fn has_failed(&self) -> bool {
        self.is_full || self.io.faults_fired() > 0
    }

    pub fn syncs_directories(&self) -> bool {
        let is_broken = |name: &str| {
            // The failure outlasts the removal of the directory.
            let dir = Path::new(DIR).join(name);
            let is_probe = self.io.list(&dir).is_err() && self.io.create_dir(&dir).is_ok();
            let synced = self.io.sync_dir(&dir);
            let removed = if is_probe { self.io.remove_dir(&dir) } else { Ok(()) };
            synced.and(removed).is_err_and(|error| error.kind() != ErrorKind::NotFound)
        };
        let aside = ["corrupt-1", "corrupt-2", "diverged-1", "diverged-2"];
        !["", "store", "store-2"].into_iter().chain(aside).any(is_broken)
    }

    pub fn cut_power(&mut self, seed: u64) {
        self.fault_plan.lock().left.get_or_insert_with(|| after_power_cut(&self.io, seed));
    }

    /// Powers the disk on again if it is off.
    pub fn power_on(&mut self) {
        let left = self.fault_plan.lock().left.clone();
        if let Some(io) = left {
            let (logs, backups) = (std::mem::take(&mut self.logs), Rc::clone(&self.backups));
            *self = Disk { logs, backups, ..Disk::of(io) };
        }
    }

    /// Leaves this many bytes free, or ends the shortage if `None`.
    pub fn fill(&mut self, free: Option<u64>) {
        self.is_full = free.is_some();
        self.was_full |= self.is_full;
        self.io.disk_full_after(free.map_or(1 << 40, |free| self.io.used() + free));
    }

    pub fn repair(&mut self) {
        let mut fault_plan = self.fault_plan.lock();
        (fault_plan.power_cut, fault_plan.error, fault_plan.is_failing) = (None, None, false);
        drop(fault_plan);
        self.hung_until = 0;
        self.fill(None);
    }

    /// The contents of `dir` at one instant, even if a store is writing to it.
    pub fn copy(&self, dir: &Path) -> Image {
        let log = self.logs.get(dir).map(|log| log.borrow().clone()).unwrap_or_default();
        Image { files: read_files(&self.io.snapshot(), dir), log }
    }

    /// Stops checking the backups, whose files may be shared with one that is changed on purpose.
    pub fn forget_backups(&self) {
        self.backups.borrow_mut().iter_mut().for_each(|(_, image)| *image = Image::default());
    }

    pub fn remove(&mut self, dir: &Path) -> Result<()> {
        self.logs.remove(dir);
        remove_files(&self.io, dir)
    }

    pub fn remove_quarantined_stores(&mut self) {
        for number in 1..=8 {
            let _ = self.remove(&Path::new(DIR).join(format!("corrupt-{number}")));
        }
    }

    /// Replaces the contents of `dir`, durably.
    pub fn write(&mut self, dir: &Path, image: &Image) -> Result<()> {
        self.remove(dir)?;
        self.io.create_dir(dir)?;
        for (name, bytes) in &image.files {
            self.io.open(&dir.join(name), OpenMode::Create)?.write_durable(bytes, 0)?;
        }
        self.logs.insert(dir.to_owned(), Rc::new(RefCell::new(image.log.clone())));
        self.io.sync_dir(dir)
    }

    /// Edits the MEMBER file of a stopped node.
    pub fn edit_member(&self, edit: impl FnOnce(&mut Member)) {
        if let Ok(Some(mut file)) = MemberFile::open(&self.io, Path::new(DIR)) {
            let mut member = file.member().clone();
            edit(&mut member);
            // Within one cluster, the file refuses to forget a vote.
            if member.hard_state < file.member().hard_state {
                let _ = file.write(Member { cluster: !member.cluster, ..member.clone() });
            }
            let _ = file.write(member);
        }
    }
}

pub fn read_files(io: &SimIo, dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let read = |path: PathBuf| {
        let file = io.open(&path, OpenMode::Read).ok()?;
        let mut bytes = vec![0; file.len().ok()? as usize];
        file.read_exact_at(&mut bytes, 0).ok()?;
        Some((path.file_name()?.into(), bytes))
    };
    io.list(dir).unwrap_or_default().into_iter().filter_map(read).collect()
}

fn remove_files(io: &SimIo, dir: &Path) -> Result<()> {
    let Ok(files) = io.list(dir) else { return Ok(()) };
    files.iter().try_for_each(|file| io.remove(file))?;
    io.remove_dir(dir)
}

fn count_down<T>(plan: &mut Option<(u64, T)>) -> Option<T> {
    let (calls, _) = plan.as_mut()?;
    if *calls == 0 {
        return plan.take().map(|(_, what)| what);
    }
    *calls -= 1;
    None
}

fn after_power_cut(io: &SimIo, seed: u64) -> SimIo {
    let mut images = io.crash_images(seed, 1 + seed as usize % IMAGES);
    images.swap_remove((seed >> 8) as usize % images.len())
}
