//! The data of a single server, from which some runs bootstrap their cluster.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;

use ferric_engine::io::{Io, OpenMode};
use ferric_engine::replica::Identity;

use crate::checks::Write;
use crate::disk::{DIR, Disk};
use crate::model::{Log, MANIFEST};
use crate::real::{self, SEGMENT_SHIFT};
use crate::world::Kind;

pub const SEED_WRITES: u64 = 5;

pub fn seed_writes() -> impl Iterator<Item = Write> {
    (1..=SEED_WRITES).map(|id| Write { id, key: id % 2 })
}

/// All model seeds are copies of one store. Real ones are not.
pub fn write_seed(disk: &mut Disk, kind: Kind) {
    if kind == Kind::Real {
        return real::write_seed(&disk.io, seed_writes());
    }
    write_model_seed(disk, seed_writes());
}

pub fn write_model_seed(disk: &mut Disk, writes: impl Iterator<Item = Write>) {
    let dir = Path::new(DIR);
    disk.io.create_dir(dir).unwrap();
    let manifest = disk.io.open(&dir.join(MANIFEST), OpenMode::Create).unwrap();
    manifest.write_durable(&Identity::new(1, 2, SEGMENT_SHIFT).to_bytes(), 0).unwrap();
    disk.io.sync_dir(dir).unwrap();
    disk.logs.insert(dir.to_owned(), Rc::new(RefCell::new(Log::of(writes))));
}
