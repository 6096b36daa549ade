//! Gives pages new records with another store's copy of their contents. To a reader that is the
//! same as a move by compaction.

use super::keys;
use crate::format::error::{ReadError, WriteError};
use crate::format::meta::Meta;
use crate::keyspace::paged::PageId;
use crate::store::access::{Access, NumberedPage, Op};
use crate::store::core::Core;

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
        let put_if_present = |access: &mut Access<'_>| {
            let mut locked = access.acquire(&key).map_err(ReadError::from)?;
            match locked.exists(&key) {
                Ok(false) => Ok(()),
                Ok(true) | Err(ReadError::Damaged) => {
                    locked.write(&[Op::Put { key, meta: Meta::default(), value }])
                }
                Err(error) => Err(error.into()),
            }
        };
        // Starting over for each cold name would write the earlier pages again and again.
        access.retry_while(|error| *error == WriteError::Cold, put_if_present)?;
    }
    Ok(())
}
