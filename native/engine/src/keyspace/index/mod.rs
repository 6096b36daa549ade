//! Maps each key to its newest record: an extendible hash table of 16-byte slots.
//!
//! R. Fagin, J. Nievergelt, N. Pippenger, H. R. Strong, "Extendible Hashing", ACM TODS 4(3), 1979:
//! a directory, indexed by the leading bits of the hash, of tables that are split one at a time. So
//! growing never moves more than one table's 4,096 slots, however many keys there are. Keys are not
//! in the index; each slot keeps 31 bits of the key's hash, all that a split needs. A table that
//! has lost most of its keys is replaced by a smaller one in the background. Sizes are powers of
//! two while the index grows, which leaves up to half of the slots empty, so the background also
//! *packs* the tables of an index that has stopped growing.
//!
//! One writer at a time, the holder of the shard's lock, changes an [`Index`]. Lock-free readers
//! search it through its [`IndexReader`], under an epoch (crossbeam-epoch). `cell.rs`, `table.rs`
//! and `directory.rs` each describe what readers see of a concurrent change. The crate
//! `ferric-models` compiles these files against model-checked atomics.

mod cell;
mod directory;
mod draw;
mod leaf;
mod scan;
mod size;
mod slot;
mod table;
#[cfg(test)]
mod tests;
mod transfer;
mod writer;

pub(crate) use directory::IndexReader;
pub(crate) use scan::{CURSOR_BITS, Window};
pub(crate) use slot::{ACCESS_SPAN, EXPIRY_UNIT_S, HASH_BITS, Slot};
pub(crate) use transfer::{IndexLoader, TableCopy};
pub(crate) use writer::{Due, Index, SlotPosition};
