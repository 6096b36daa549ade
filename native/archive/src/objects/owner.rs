//! Owner records: which timeline a plain restore returns, and which process writes it.
//!
//! They are numbered, and each is created only if its name is free. So of two servers that act on
//! the same record, one fails and reads the other's.

use ferric_engine::history::Timeline;

use super::codec::{Decoder, Encoder};
use super::{Archive, Folder, create};
use crate::error::optional;
use crate::{Error, Result};

const MAGIC: &[u8; 8] = b"FRCAOWNR";
const FOLDER: &str = "owners";
const COPY_FOLDER: &str = "copy";
/// Earlier tenures are forgotten. Their timelines can still be restored by name.
const MAX_TENURES: usize = 1024;
/// The maximum number of records that are read in search of an intact one.
const MAX_CORRUPT_RECORDS: usize = 16;

/// The last known state of the owner's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Liveness {
    /// It ran when it created this record.
    Running = 1,
    /// Another server is waiting for the owner to create the next record.
    Challenged = 2,
    /// It has shut down.
    Stopped = 3,
}

/// The period in which a timeline was the owner's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tenure {
    pub timeline: Timeline,
    pub since_ms: u64,
    /// The last archived frame at its last shutdown, or 0. It reveals the loss of the last chunks.
    pub frame: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub liveness: Liveness,
    /// Identifies the process.
    pub holder: u64,
    /// Identifies its directory on its machine, until that reboots.
    pub location: u64,
    /// The engine's timeline, if the owner is a cluster. All of its nodes are then owners.
    pub cluster: Option<Timeline>,
    pub current: Tenure,
    /// From the oldest to the newest.
    pub earlier: Vec<Tenure>,
}

/// The state of an archive's latest owner records.
#[derive(Clone, Debug, Default)]
pub(crate) struct Owners {
    /// The number of the last record, or 0. Archives of release 8adf7f8a have none.
    pub number: u64,
    /// The last intact record.
    pub owner: Option<Owner>,
    /// Whether the last record is missing or corrupt, so that `owner` is an earlier one.
    pub has_corruption: bool,
}

impl Owner {
    /// From the oldest to the current one.
    pub(crate) fn tenures(&self) -> impl DoubleEndedIterator<Item = &Tenure> {
        self.earlier.iter().chain([&self.current])
    }

    pub(crate) fn has_owned(&self, timeline: Timeline) -> bool {
        self.tenures().any(|tenure| tenure.timeline == timeline)
    }

    /// Begins a tenure, unless its timeline is the current one.
    pub(crate) fn pass_to(&mut self, next: Tenure) {
        if next.timeline != self.current.timeline {
            self.earlier.push(std::mem::replace(&mut self.current, next));
            self.earlier.drain(..self.earlier.len().saturating_sub(MAX_TENURES));
        }
    }

    fn encode(&self) -> Vec<u8> {
        let (is_cluster, cluster) = (self.cluster.is_some(), self.cluster.unwrap_or_default());
        Encoder::new(MAGIC)
            .numbers([self.liveness as u64, self.holder, self.location])
            .numbers([is_cluster.into(), cluster.0, self.earlier.len() as u64])
            .numbers(self.tenures().flat_map(|it| [it.timeline.0, it.since_ms, it.frame]))
            .finish()
    }

    fn decode(name: &str, object: &[u8]) -> Result<Owner> {
        let mut input = Decoder::new(name, MAGIC, object)?;
        let liveness = match input.number()? {
            1 => Liveness::Running,
            2 => Liveness::Challenged,
            3 => Liveness::Stopped,
            _ => return Err(Error::TooNew(name.to_owned())),
        };
        let (holder, location) = (input.number()?, input.number()?);
        let cluster = (input.number()? != 0).then_some(Timeline(input.number()?));
        let count = input.number()?;
        let mut tenure = || {
            Ok::<_, Error>(Tenure {
                timeline: Timeline(input.number()?),
                since_ms: input.number()?,
                frame: input.number()?,
            })
        };
        let earlier = (0..count).map(|_| tenure()).collect::<Result<_>>()?;
        Ok(Owner { liveness, holder, location, cluster, current: tenure()?, earlier })
    }
}

fn name(number: u64) -> String {
    format!("{FOLDER}/{number:020}")
}

impl Archive {
    pub(crate) fn owners(&self) -> Result<Owners> {
        let listed = self.bucket.list(FOLDER, None, usize::MAX)?.into_iter().rev();
        let numbers = listed.filter_map(|it| it.name.rsplit('/').next()?.parse::<u64>().ok());
        let mut owners = Owners::default();
        for number in numbers.take(MAX_CORRUPT_RECORDS) {
            owners.number = owners.number.max(number);
            let object = self.bucket.get(&name(number)).map_err(Error::from);
            match object.and_then(|object| Owner::decode(&name(number), &object)) {
                Err(error) if error.is_loss() => owners.has_corruption = true,
                owner => return Ok(Owners { owner: Some(owner?), ..owners }),
            }
        }
        Ok(owners)
    }

    /// Whether a newer record than `owners` exists. Takes one cheap request.
    pub(crate) fn has_later_owner(&self, owners: &Owners) -> Result<bool> {
        Ok(optional(self.bucket.head(&name(owners.number + 1)).map_err(Error::from))?.is_some())
    }

    /// Creates the next record, or reads it if another server has created it first.
    pub(crate) fn add_owner(&self, owners: &mut Owners, owner: Owner) -> Result<()> {
        let number = owners.number + 1;
        *owners = match create(&*self.bucket, &name(number), owner.encode())? {
            true => Owners { number, owner: Some(owner), has_corruption: false },
            false => self.owners()?,
        };
        Ok(())
    }
}

impl Folder {
    /// Records that a copy began this timeline. An archive without owner records would not show
    /// that otherwise.
    pub(crate) fn mark_as_copy(&self) -> Result<()> {
        self.create(&self.name(COPY_FOLDER, [0]), b"copy\n".to_vec()).map(drop)
    }

    pub(crate) fn is_marked_as_copy(&self) -> Result<bool> {
        self.exists(&self.name(COPY_FOLDER, [0]))
    }
}
