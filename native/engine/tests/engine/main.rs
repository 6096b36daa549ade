//! Tests of the engine's public interface, one module per subject. They form one binary, because
//! each binary would have to compile all the shared code.

#[path = "../common/mod.rs"]
mod common;

mod backup;
mod chain_damage;
mod chains;
mod checkpoint;
mod clock;
mod closing;
mod cloud;
mod commit;
mod compaction;
mod concurrency;
mod damage;
mod disk_space;
mod disks;
mod expiry;
mod faults;
mod incomplete;
mod log_end;
mod memory;
mod model;
mod names;
mod notes;
mod objects;
mod old_formats;
mod one_reading;
mod overlap;
mod page_references;
mod reads;
mod recovery;
mod replica;
mod reserved;
mod scrub;
mod seccomp;
mod share;
mod small_stores;
mod store;
mod tally;
mod tiers;
mod timeouts;
mod tools;
mod transaction;
