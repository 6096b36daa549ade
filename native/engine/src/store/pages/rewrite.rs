//! Gives pages new records with another store's copy of their contents. To a reader that is the
//! same as a move by compaction.

use super::keys;
use crate::format::error::{ReadError, WriteError};
use crate::format::meta::Meta;
use crate::keyspace::paged::PageId;
use crate::store::access::{Access, NumberedPage, Op};
use crate::store::core::Core;

const MAX_WAITS: u32 = 8;

/// See [`crate::Engine::rewrite_pages`].
pub(crate) fn rewrite(
    core: &Core,
    access: &mut Access<'_>,
    family: u64,
    pages: &[NumberedPage<'_>],
) -> Result<(), WriteError> {
    for &(number, value) in pages {
        let name = keys::of_page(PageId { family, number });
        let key = access.key(core.page_space(), core.shard_of(&name), &name);
        for attempt in 0.. {
            let mut locked = access.acquire(&key).map_err(ReadError::from)?;
            match locked.exists(&key) {
                Ok(false) => {}
                Ok(true) | Err(ReadError::Damaged) => {
                    locked.write(&[Op::Put { key, meta: Meta::default(), value }])?;
                }
                // Starting over for each cold name would write the earlier pages again and again.
                Err(ReadError::Cold) if attempt < MAX_WAITS => {
                    drop(locked);
                    access.wait_for_missing(attempt);
                    continue;
                }
                Err(error) => return Err(error.into()),
            }
            break;
        }
    }
    Ok(())
}
