//! The thread that moves segments to the bucket and back.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ferric_bucket::Error as BucketError;
use ferric_io::{File, is_loss, write_in_chunks};
use ferric_runtime::random::HashMap;
use ferric_runtime::thread::{Builder, scope};
use ferric_runtime::{Backoff, time};

use super::Cloud;
use super::client::Session;
use super::leases::Lease;
use super::object::{download_memory, lease_of};
use super::placement::{Candidate, Placement};
use super::tier::Failure;
use crate::base::account::{Charge, Purpose};
use crate::format::names::NEW_STUB;
use crate::format::record::frame::BLOCK;
use crate::format::stub::{Contents, create_afresh};
use crate::log::Files;
use crate::log::remote_file::RemoteFile;
use crate::maintenance::compaction::awaits_compaction;
use crate::maintenance::disk::Disk;
use crate::store::core::{Core, HintState};
use crate::store::disk_budget::Budget;
use crate::store::offload::Offload;

/// Time between two checks for work.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after a failure.
const BACKOFF: Backoff = Backoff { min: Duration::from_millis(25), max: Duration::from_secs(5) };
/// After this many failures in a row, writers stop waiting for uploads.
const MAX_FAILURES: u32 = 5;
/// The half-life of a segment's count of reads.
const HEAT_HALF_LIFE: Duration = Duration::from_secs(60);
/// How long a segment whose object is missing or corrupt is skipped.
const CORRUPT_PAUSE: Duration = Duration::from_secs(600);
/// The least time between two returns of one segment. One that returns for its reads can be the only
/// one that is ready to leave, and would go back and forth until colder ones have been compacted.
const RETURN_PAUSE: Duration = Duration::from_secs(60);

/// Maximum concurrent uploads. Each has its segment in memory, so none is added once they take
/// `1 / UPLOAD_MEMORY_PART` of the memory budget.
const MAX_UPLOADS: usize = 4;
const UPLOAD_MEMORY_PART: u64 = 8;

/// Whether a transfer should be given up.
fn is_cancelled(core: &Core, cloud: &Cloud) -> bool {
    core.is_closed() || !cloud.is_available()
}

/// Stops writers from waiting for this thread once it ends, even by a panic.
struct Ended<'c>(&'c Cloud);

impl Drop for Ended<'_> {
    fn drop(&mut self) {
        self.0.is_failing.store(true, Ordering::Relaxed);
    }
}

pub(crate) struct Mover<'m> {
    core: &'m Core,
    cloud: &'m Cloud,
    files: &'m Files,
    disk: &'m Disk,
    /// Remote segments that could not be read whole, and when.
    corrupt: HashMap<u64, Instant>,
    /// Segments that have come back, when, and under which local limit.
    returned: HashMap<u64, (Instant, Option<u64>)>,
}

impl Mover<'_> {
    /// Runs until the store is closed.
    pub(crate) fn run(core: &Core, files: &Files, disk: &Disk) {
        let Some(cloud) = Cloud::of(core) else { return };
        let _ended = Ended(cloud);
        let (corrupt, returned) = Default::default();
        let mut mover = Mover { core, cloud, files, disk, corrupt, returned };
        let (mut failures, mut retry_at, mut cooled_at) = (0, time::now(), time::now());
        while !core.is_closed() {
            cloud.cache.set_capacity(cloud.cache_capacity(core, &disk.budget()));
            if time::since(cooled_at) > HEAT_HALF_LIFE {
                cooled_at = time::now();
                core.log.segments.halve_reads();
                mover.corrupt.retain(|_, at| time::since(*at) < CORRUPT_PAUSE);
            }
            let owner = cloud.tier.id.load(Ordering::Relaxed);
            let pause = retry_at.saturating_duration_since(time::now());
            if owner == 0 || cloud.tier.client.outage().is_some() || !pause.is_zero() {
                cloud.work.wait(if pause.is_zero() {
                    POLL_INTERVAL
                } else {
                    pause.min(POLL_INTERVAL)
                });
                continue;
            }
            let outcome = mover.step(owner);
            cloud.is_transferring.store(false, Ordering::Relaxed);
            failures = if outcome.is_ok() { 0 } else { failures + 1 };
            mover.report(failures, outcome.as_ref().err());
            match outcome {
                Ok(true) => _ = disk.refresh(),
                Ok(false) => _ = cloud.work.wait(POLL_INTERVAL),
                Err(_) => {
                    retry_at = time::now() + BACKOFF.delay(failures);
                    cloud.tier.client.suspicion.raise();
                }
            }
        }
        cloud.cache.set_capacity(0);
    }

    fn report(&self, failures: u32, error: Option<&Failure>) {
        let (tier, is_failing) = (&self.cloud.tier, failures >= MAX_FAILURES);
        self.cloud.is_failing.store(is_failing, Ordering::Relaxed);
        let error = error.filter(|_| is_failing).map(ToString::to_string);
        if let Some(error) = error.as_ref().filter(|_| failures == MAX_FAILURES) {
            let location = &tier.location;
            ::log::error!("segments cannot move to or from {location}: {error}");
        }
        tier.errors.lock()[1] = error;
    }

    /// Does the most urgent task. False if there is none.
    fn step(&mut self, owner: u64) -> Result<bool, Failure> {
        let (core, cloud) = (self.core, self.cloud);
        let is_cancelled = || is_cancelled(core, cloud);
        let session = cloud.tier.client.session(&is_cancelled);
        let budget = self.disk.budget();
        let placement = cloud.placement(core, &budget);
        let uploads = placement.next_uploads(core.residency.memory().max() / UPLOAD_MEMORY_PART);
        let uploads: Vec<Candidate> = uploads.take(MAX_UPLOADS).cloned().collect();
        let moved = if uploads.is_empty() {
            let moved = self.move_remote(session, owner, &placement, &budget);
            drop(placement);
            moved
        } else {
            // The placement's open files would keep the space of segments that compaction removes.
            drop(placement);
            self.offload_all(owner, uploads).map(|()| true)
        };
        // Each runs even if the other fails: a full bucket needs the deletions.
        let collected = cloud.tier.collector.lock().step(core, &cloud.tier, session, owner);
        match (moved?, collected) {
            (true, _) => Ok(true),
            (false, collected) => collected,
        }
    }

    /// Brings back, repairs or adopts one remote segment. False if none needs it.
    fn move_remote(
        &mut self,
        session: Session<'_>,
        owner: u64,
        placement: &Placement,
        budget: &Budget,
    ) -> Result<bool, Failure> {
        let repairs = self.cloud.repairs.lock().clone();
        let limit = self.cloud.tier.local_limit();
        self.returned.retain(|_, (at, then)| time::since(*at) < RETURN_PAUSE && *then == limit);
        let hottest_first = placement.remote.iter().rev();
        for segment in hottest_first.filter(|it| !self.corrupt.contains_key(&it.state.number)) {
            let Some(remote) = RemoteFile::of(&*segment.file) else { continue };
            let number = segment.state.number;
            let needs_repair = repairs.contains(&number);
            let returns = !self.returned.contains_key(&number)
                && placement.should_return(segment, budget)
                && !self.is_garbage(segment);
            if !needs_repair && !returns && remote.header.object.owner == owner {
                continue;
            }
            self.cloud.is_transferring.store(true, Ordering::Relaxed);
            let outcome = match (returns, needs_repair) {
                (true, _) => self.bring_back(segment, remote),
                (false, true) => self.rebuild_stub(segment, remote),
                (false, false) => self.adopt(session, owner, segment, remote),
            };
            match outcome {
                Err(Failure::Corrupt) => {
                    self.corrupt.insert(number, time::now());
                    self.core.suspect(self.core.log.segments.start(number));
                }
                outcome => outcome?,
            }
            if returns {
                self.returned.insert(number, (time::now(), limit));
            }
            self.cloud.repairs.lock().retain(|other| *other != number);
            return Ok(true);
        }
        Ok(false)
    }

    /// Whether compaction will take a remote segment, so that it need not come back whole.
    fn is_garbage(&self, segment: &Candidate) -> bool {
        let share = self.core.shares(std::slice::from_ref(&segment.state))[0];
        let is_pending = self.core.keyspace.spaces().uncounted.load(Ordering::Relaxed) > 0;
        is_pending || segment.state.summary.is_some_and(|it| awaits_compaction(&it, share))
    }

    /// Takes the memory for whole segments from the budget.
    fn reserve(&self, bytes: u64) -> Result<Charge, Failure> {
        let mut charge = Charge::new(Purpose::Transfers);
        charge.reserve(self.core.residency.account(), bytes, &|| self.core.is_closed())?;
        Ok(charge)
    }

    /// Uploads segments concurrently and makes them remote. Fails only if all of them do: the
    /// others are chosen again.
    fn offload_all(&self, owner: u64, segments: Vec<Candidate>) -> Result<(), Failure> {
        let (core, cloud) = (self.core, self.cloud);
        cloud.is_transferring.store(true, Ordering::Relaxed);
        let _memory = self.reserve(segments.iter().map(|segment| segment.bytes).sum())?;
        // Counting the objects needs space on a file system that copies on write.
        self.disk.provide(4 * BLOCK);
        let upload = |segment: Candidate| {
            let is_cancelled = || is_cancelled(core, cloud);
            let session = cloud.tier.client.session(&is_cancelled);
            let uploaded = cloud.tier.upload(session, owner, &*segment.file);
            (segment, uploaded)
        };
        scope(|scope| {
            let mut threads = Vec::new();
            for segment in segments {
                let builder = Builder::named("ferric-upload");
                threads.push(builder.spawn_scoped(scope, move || upload(segment)));
            }
            let outcomes = threads.into_iter().map(|thread| {
                let (segment, uploaded) = thread?.join().unwrap_or_else(|it| resume_unwind(it));
                self.finish_upload(&segment, uploaded)?;
                drop(segment);
                self.disk.refresh();
                Ok(())
            });
            outcomes.reduce(Result::or).unwrap_or(Ok(()))
        })
    }

    fn finish_upload(
        &self,
        segment: &Candidate,
        uploaded: Result<(Lease, Contents), Failure>,
    ) -> Result<(), Failure> {
        let (segments, number) = (&self.core.log.segments, segment.state.number);
        let end = segment.state.summary.map(|summary| summary.end - segments.start(number));
        let error = match uploaded {
            Ok((lease, contents)) if Some(contents.object_len) == end => {
                return self.write_stub(segment, &lease, &contents);
            }
            Ok(_) => Failure::Corrupt,
            Err(Failure::Io(error)) if is_loss(&error) => Failure::Corrupt,
            Err(error) => error,
        };
        if !matches!(error, Failure::Corrupt) {
            return Err(error);
        }
        // It stays local, where the scrub and the search for damaged keys are cheap.
        segments.set_corrupt(number);
        self.core.health.suspect(number);
        self.core.suspect(segments.start(number));
        Ok(())
    }

    /// Downloads a segment's object and verifies it.
    fn download(&self, remote: &RemoteFile) -> Result<(Vec<u8>, Contents), Failure> {
        let is_closed = || self.core.is_closed();
        let bytes = match remote.download(0..remote.object_len(), time::now(), &is_closed) {
            Err(error) if is_loss(&error) => return Err(Failure::Corrupt),
            bytes => bytes?,
        };
        let is_same = |it: &Contents| {
            (it.header, it.object_len) == (remote.header.segment, remote.object_len())
        };
        let contents = Contents::of_segment(&bytes).filter(is_same).ok_or(Failure::Corrupt)?;
        Ok((bytes, Contents { was_hinted: remote.header.was_hinted, ..contents }))
    }

    fn bring_back(&self, segment: &Candidate, remote: &RemoteFile) -> Result<(), Failure> {
        let _memory = self.reserve(download_memory(remote.object_len()))?;
        let (bytes, contents) = self.download(remote)?;
        let write = |file: &dyn File| {
            write_in_chunks(file, &bytes, 0)?;
            let hint = if contents.was_hinted { &contents.hint[..] } else { &[] };
            write_in_chunks(file, hint, remote.header.covered())
        };
        self.replace(segment, write, |file| file)?;
        self.cloud.tier.counters.returned_segments.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn rebuild_stub(&self, segment: &Candidate, remote: &RemoteFile) -> Result<(), Failure> {
        let _memory = self.reserve(download_memory(remote.object_len()))?;
        let (_, contents) = self.download(remote)?;
        lease_of(remote).map_or(Ok(()), |lease| self.write_stub(segment, lease, &contents))
    }

    /// Gives a segment whose object belongs to another copy of the store an object of its own.
    fn adopt(
        &self,
        session: Session<'_>,
        owner: u64,
        segment: &Candidate,
        remote: &RemoteFile,
    ) -> Result<(), Failure> {
        let Some(contents) = remote.contents()? else { return self.rebuild_stub(segment, remote) };
        let (tier, old) = (&self.cloud.tier, remote.header.object);
        let lease = tier.new_object(owner, old.segment)?;
        let copied = session.copy(old.to_string(), lease.name.to_string(), remote.object_len());
        let is_lost = matches!(copied, Err(BucketError::NotFound(_)));
        // A hold for an object that is gone would suspend the other copy's deletions for good.
        lease_of(remote).inspect(|lease| lease.set_lost(is_lost));
        if is_lost {
            return Err(Failure::Corrupt);
        }
        copied?;
        if tier.confirm(session, self.core.storage.log_id())? != owner {
            return Ok(());
        }
        self.write_stub(segment, &lease, &contents)
    }

    fn write_stub(
        &self,
        segment: &Candidate,
        lease: &Lease,
        contents: &Contents,
    ) -> Result<(), Failure> {
        let header = contents.stub_header(lease.name);
        self.disk.provide(header.stub_len() + 2 * BLOCK);
        self.replace(
            segment,
            |file| contents.write_stub(file, lease.name),
            |stub| Arc::new(RemoteFile::new(stub, header, Some(self.cloud.tier.clone()))),
        )
    }

    /// Replaces a segment's file by one that `write` fills, unless compaction has removed the
    /// segment. `open` wraps the new file for use as the segment.
    fn replace(
        &self,
        segment: &Candidate,
        write: impl FnOnce(&dyn File) -> std::io::Result<()>,
        open: impl FnOnce(Arc<dyn File>) -> Arc<dyn File>,
    ) -> Result<(), Failure> {
        let (core, files, number) = (self.core, self.files, segment.state.number);
        let unfinished = files.dir.join(NEW_STUB);
        let replace = || -> std::io::Result<()> {
            let written = create_afresh(&*files.io, &unfinished)?;
            write(&*written)?;
            let _layout = core.storage.lock_layout();
            if core.log.segments.state(number).is_none() {
                return files.io.remove(&unfinished);
            }
            // Readers that have the old file would open the new one by its name.
            segment.file.pin()?;
            let new = open(files.sealed(number, Some(&*written)));
            files.io.rename(&unfinished, &files.path_of(number))?;
            core.log.segments.set_file(number, Arc::clone(&new));
            let mut hints = core.residency.naming().hints.lock();
            let keeps_hint = RemoteFile::of(&*new).is_some();
            if !keeps_hint || !matches!(hints.get(&number), Some(HintState::Loaded(_))) {
                hints.remove(&number);
            }
            drop(hints);
            if RemoteFile::of(&*new).is_some() {
                core.storage.snapshots().follow_to_tier(&files.path_of(number), &new);
            }
            files.sync_dir(&files.dir).inspect_err(|_| {
                // A crash may bring the old file back, so its object stays until the next start.
                let old = RemoteFile::of(&*segment.file).and_then(lease_of);
                self.cloud.tier.kept.lock().extend(old.cloned());
            })
        };
        Ok(replace().inspect_err(|_| drop(files.remove_if_there(&unfinished)))?)
    }
}
