//! Which copy of a store owns the objects under a prefix.
//!
//! A directory whose [marker](crate::format::origin) shows that it is a copy takes a new prefix at
//! once. A volume snapshot cannot tell that it is one. So each start claims the prefix by creating
//! its next *epoch*, and an owner checks that its epoch is the last before it deletes an object or
//! gives up a local file. The copy that finds a later epoch takes a new prefix. It places a *hold*
//! on the old one, which suspends deletions there until it has copied the objects that it needs.
//!
//! An owner counts each object before it creates it. A copy that finds an object beyond its count
//! is out of date, and takes a new prefix at once: it would delete the original's newer objects,
//! and the original may not be running to place a hold.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ::log::Level;
use ferric_io::OpenMode;
use ferric_runtime::random::random_u64;

use super::client::Session;
use super::former_prefixes::FormerPrefixes;
use super::tier::{CloudTier, Failure};
use crate::format::origin::{ARCHIVE_MARKER, STAMP_FILE, TIER_MARKER};
use crate::format::record::u64_at;
use crate::format::stub::{ObjectName, RANDOM_BITS, prefix};

const FILE: &str = "TIER";
const NEW_FILE: &str = "TIER.new";
/// Has the location, as text, at which the store has last claimed a prefix.
pub const TIER_LOCATION_FILE: &str = "TIER.location";
/// The files in a data directory that say what it owns in a bucket.
pub const OWNERSHIP_FILES: [&str; 6] =
    [FILE, NEW_FILE, TIER_LOCATION_FILE, TIER_MARKER, ARCHIVE_MARKER, STAMP_FILE];
const MAGIC: u64 = u64::from_le_bytes(*b"FRCTIER2");
/// Number of 64-bit words before the holds, and the maximum bytes read from the file.
const FIXED_WORDS: usize = 7;
const MAX_FILE: u64 = 1 << 20;

/// The contents of the file.
#[derive(Clone, Default)]
struct Identity {
    log_id: u64,
    id: u64,
    /// The last epoch that this copy, or the one that it was made from, has created.
    epoch: u64,
    /// The contents of the next epoch if its creation may have been requested, else 0.
    token: u64,
    /// The number of the last object under this prefix whose creation may have been requested.
    objects: u64,
    /// Other owners on whose prefixes a hold may have been placed.
    holds: BTreeSet<u64>,
    /// Whether a marker has been written. Without one, the directory is then an incomplete copy.
    has_marker: bool,
}

impl Identity {
    fn new(log_id: u64) -> Identity {
        Identity { log_id, id: random_u64().max(1), ..Identity::default() }
    }

    fn has_last_epoch(&self, session: Session<'_>) -> Result<bool, Failure> {
        Ok(session.read_token(&epoch_name(self.id, self.epoch + 1))?.is_none())
    }

    fn encode(&self) -> Vec<u8> {
        let fixed = [MAGIC, 0, self.log_id, self.id, self.epoch, self.token, self.objects];
        let words = fixed.iter().chain(&self.holds);
        let mut bytes: Vec<u8> = words.flat_map(|word| word.to_le_bytes()).collect();
        // Less than a word, which earlier releases ignore.
        bytes.extend(self.has_marker.then_some(1));
        let crc = crc32c::crc32c(&bytes[16..]);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Identity> {
        let words: Vec<u64> = bytes.as_chunks::<8>().0.iter().map(|word| u64_at(word, 0)).collect();
        let ([magic, crc, log_id, id, epoch, token, objects], holds) =
            words.split_first_chunk::<FIXED_WORDS>().map(|(fixed, rest)| (*fixed, rest))?;
        let is_intact = magic == MAGIC && crc == u64::from(crc32c::crc32c(&bytes[16..]));
        let holds = holds.iter().copied().collect();
        let has_marker = !bytes.len().is_multiple_of(8);
        is_intact.then_some(Identity { log_id, id, epoch, token, objects, holds, has_marker })
    }
}

/// The first epoch is never deleted, so it shows that a bucket is the one with an owner's objects.
pub(super) fn epoch_name(owner: u64, epoch: u64) -> String {
    format!("{}/epochs/{epoch:012}", prefix(owner))
}

pub(super) fn holds_folder(owner: u64) -> String {
    format!("{}/holds", prefix(owner))
}

fn hold_name(owner: u64, holder: u64) -> String {
    format!("{}/{holder:016x}", holds_folder(owner))
}

fn replace_file(tier: &CloudTier, name: &str, contents: &[u8]) -> std::io::Result<()> {
    let unfinished = tier.dir.join(NEW_FILE);
    crate::format::stub::create_afresh(&*tier.io, &unfinished)?.write_durable(contents, 0)?;
    tier.io.rename(&unfinished, &tier.dir.join(name))?;
    tier.io.sync_dir(&tier.dir)
}

/// This process's knowledge of its ownership.
#[derive(Default)]
pub(super) struct Owner {
    /// `None` until the file has been read.
    identity: Option<Identity>,
    /// The token that this process has drawn. One from the file may be another copy's too.
    own_token: u64,
    is_claimed: bool,
    /// Whether the bucket has shown the properties that the tier relies on.
    is_verified: bool,
    /// Whether the marker has this identity and the former prefixes.
    is_marked: bool,
    /// Whether [`TIER_LOCATION_FILE`] has this location.
    is_located: bool,
    /// The holds that are known to be in place.
    placed: BTreeSet<u64>,
}

impl Owner {
    /// Whether the tier has been used with this data directory and has not been retired.
    pub(super) fn has_history(tier: &CloudTier) -> bool {
        let opened = tier.io.open(&tier.dir.join(FILE), OpenMode::Read);
        !opened.is_err_and(|error| error.kind() == ErrorKind::NotFound)
    }

    /// A file that is corrupt or another store's counts as absent: a new prefix is always safe.
    fn identity(&mut self, tier: &CloudTier, log_id: u64) -> Result<Identity, Failure> {
        if let Some(identity) = self.identity.as_ref().filter(|it| it.log_id == log_id) {
            return Ok(identity.clone());
        }
        let mut bytes = Vec::new();
        match tier.io.open(&tier.dir.join(FILE), OpenMode::Read) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            file => {
                let file = file?;
                bytes.resize(file.len()?.min(MAX_FILE) as usize, 0);
                file.read_exact_at(&mut bytes, 0)?;
            }
        }
        let stored = Identity::decode(&bytes).filter(|it| it.log_id == log_id);
        let had_marker = stored.as_ref().is_some_and(|it| it.has_marker);
        let (mut former, is_copy) =
            FormerPrefixes::read(tier)?.unwrap_or((FormerPrefixes::default(), had_marker));
        if let Some(original) = stored.as_ref().filter(|_| is_copy) {
            former.add(original.id);
            tier.note_copy(original.id);
        }
        *tier.former.lock() = if stored.is_some() { former } else { FormerPrefixes::default() };
        let identity = stored.filter(|_| !is_copy).unwrap_or_else(|| Identity::new(log_id));
        *self = Owner { identity: Some(identity.clone()), ..Owner::default() };
        Ok(identity)
    }

    fn save(&mut self, tier: &CloudTier, identity: Identity) -> Result<(), Failure> {
        replace_file(tier, FILE, &identity.encode())?;
        self.identity = Some(identity);
        Ok(())
    }

    /// Counts a new object under the prefix of `id`, and returns its nonce.
    pub(super) fn count_object(&mut self, tier: &CloudTier, id: u64) -> Result<u64, Failure> {
        let Some(identity) = self.identity.as_mut().filter(|it| it.id == id) else {
            return Err(Failure::PrefixChanged);
        };
        identity.objects += 1;
        // In place, because on a full disk only an upload makes space.
        let file = tier.io.open(&tier.dir.join(FILE), OpenMode::Write)?;
        file.write_durable(&identity.encode(), 0)?;
        Ok(identity.objects << RANDOM_BITS | random_u64() >> (u64::BITS - RANDOM_BITS))
    }

    /// Continues under a new ID, which is saved before the first request that uses it.
    fn start_over(&mut self, log_id: u64) {
        *self = Owner { identity: Some(Identity::new(log_id)), ..Owner::default() };
    }

    pub(super) fn is_claimed(&self) -> bool {
        self.is_claimed
    }

    /// Checks that the bucket answers, and that it is the one with the store's objects.
    pub(super) fn probe(
        &mut self,
        tier: &CloudTier,
        session: Session<'_>,
        log_id: u64,
    ) -> Result<(), Failure> {
        let (identity, owners) = (self.identity(tier, log_id)?, tier.leases.owners());
        let owner = owners.first().copied().filter(|_| !owners.contains(&identity.id));
        let owner = owner.unwrap_or(identity.id);
        if session.read_token(&epoch_name(owner, 1))?.is_some() {
            return Ok(());
        }
        if !owners.is_empty() {
            return Err(Failure::WrongBucket(prefix(owner)));
        }
        if identity.epoch > 0 {
            // Nothing is remote, so another bucket is as good as the last one.
            self.start_over(log_id);
        }
        Ok(())
    }

    /// Claims a prefix, or checks that the claim still stands. Returns the ID of that prefix.
    pub(super) fn confirm(
        &mut self,
        tier: &CloudTier,
        session: Session<'_>,
        log_id: u64,
    ) -> Result<u64, Failure> {
        // A token from the file, a lost claim and a new prefix take one iteration each.
        for _ in 0..4 {
            self.place_holds(tier, session, log_id)?;
            let identity @ Identity { id, .. } = self.identity(tier, log_id)?;
            let is_owner = match self.is_claimed {
                true => identity.has_last_epoch(session)?,
                false => self.claim(tier, session, log_id)?,
            };
            if is_owner && self.is_claimed {
                // Not earlier: a copy must stay one until `TIER` no longer names the original.
                if !self.is_marked {
                    let former = tier.former.lock().clone();
                    if let Err(error) = self.mark(tier, former) {
                        // On a full disk only an upload makes space. The next call tries again.
                        tier.log_once
                            .log(Level::Error, &format!("cannot write {TIER_MARKER}: {error}"));
                    }
                }
                if !self.is_located {
                    match replace_file(tier, TIER_LOCATION_FILE, tier.location.as_bytes()) {
                        Ok(()) => self.is_located = true,
                        Err(error) => tier.log_once.log(
                            Level::Error,
                            &format!("cannot write {TIER_LOCATION_FILE}: {error}"),
                        ),
                    }
                }
                return Ok(id);
            }
            if !is_owner {
                tier.former.lock().add(id);
                self.start_over(log_id);
                tier.note_fenced(id);
            }
        }
        Err(Failure::Other("other copies of this store keep claiming its prefix".into()))
    }

    /// Creates the next epoch. False if another copy has, or has added objects.
    fn claim(
        &mut self,
        tier: &CloudTier,
        session: Session<'_>,
        log_id: u64,
    ) -> Result<bool, Failure> {
        if !self.is_verified {
            session.verify_service()?;
            self.is_verified = true;
        }
        let mut identity = self.identity(tier, log_id)?;
        if identity.epoch > 0 {
            let objects = session.list(&ObjectName::folder(identity.id))?;
            let mut names =
                objects.iter().filter_map(|it| ObjectName::parse(identity.id, &it.name));
            if names.any(|name| name.number() > identity.objects) {
                return Ok(false);
            }
        }
        if identity.token == 0 {
            self.own_token = random_u64().max(1);
            identity.token = self.own_token;
            self.save(tier, identity.clone())?;
        }
        let (name, token) = (epoch_name(identity.id, identity.epoch + 1), identity.token);
        let create = || session.create(&name, Arc::new(token.to_le_bytes()));
        if !create()? && session.read_token(&name)? != Some(token) {
            return Ok(false);
        }
        if create()? {
            let what = "the object store ignores conditional writes (If-None-Match)";
            return Err(Failure::Other(what.into()));
        }
        tier.inherited_objects.store(identity.objects, Ordering::Relaxed);
        self.save(tier, Identity { epoch: identity.epoch + 1, token: 0, ..identity })?;
        self.is_claimed = token == self.own_token;
        Ok(true)
    }

    fn mark(&mut self, tier: &CloudTier, former: FormerPrefixes) -> Result<(), Failure> {
        let identity = self.identity.clone().filter(|_| self.is_claimed);
        let identity = identity.ok_or(Failure::PrefixChanged)?;
        former.write(tier, identity.id)?;
        *tier.former.lock() = former;
        if !identity.has_marker {
            self.save(tier, Identity { has_marker: true, ..identity })?;
        }
        self.is_marked = true;
        Ok(())
    }

    /// See [`CloudTier::take_over`].
    pub(super) fn take_over(
        &mut self,
        tier: &CloudTier,
        session: Session<'_>,
    ) -> Result<(), Failure> {
        let mut former = tier.former.lock().clone();
        former.take_over(session)?;
        self.mark(tier, former)
    }

    /// Forgets a former prefix that has no objects left.
    pub(super) fn forget_former(&mut self, tier: &CloudTier, id: u64) -> Result<(), Failure> {
        let mut former = tier.former.lock().clone();
        former.remove(id);
        self.mark(tier, former)
    }

    fn place_holds(
        &mut self,
        tier: &CloudTier,
        session: Session<'_>,
        log_id: u64,
    ) -> Result<(), Failure> {
        for owner in tier.leases.owners() {
            let mut identity = self.identity(tier, log_id)?;
            if owner == identity.id || self.placed.contains(&owner) {
                continue;
            }
            let name = hold_name(owner, identity.id);
            if identity.holds.insert(owner) {
                self.save(tier, identity)?;
            }
            session.create(&name, Arc::new([0; 8]))?;
            self.placed.insert(owner);
        }
        Ok(())
    }

    /// Removes the holds on prefixes in which nothing is needed any more. The store must be open,
    /// so that its segments have their leases.
    pub(super) fn release_holds(
        &mut self,
        tier: &CloudTier,
        session: Session<'_>,
    ) -> Result<(), Failure> {
        let Some(mut identity) = self.identity.clone() else { return Ok(()) };
        let unneeded = &identity.holds - &tier.leases.owners();
        // A copy that has taken the prefix has taken its holds too.
        if unneeded.is_empty() || !self.is_claimed || !identity.has_last_epoch(session)? {
            return Ok(());
        }
        for owner in unneeded {
            self.placed.remove(&owner);
            session.delete(hold_name(owner, identity.id))?;
            identity.holds.remove(&owner);
            self.save(tier, identity.clone())?;
        }
        Ok(())
    }

    /// Forgets a prefix that has no segments, so that later starts send no requests.
    pub(super) fn retire(&mut self, tier: &CloudTier) -> Result<(), Failure> {
        for name in [TIER_LOCATION_FILE, FILE] {
            match tier.io.remove(&tier.dir.join(name)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
                _ => self.is_located = false,
            }
        }
        *self = Owner::default();
        Ok(tier.marker().remove()?)
    }
}
