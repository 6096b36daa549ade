//! Builds the list that a long `SORT … STORE` writes, while no shard is locked.

use ferric_engine::Draft;
use ferric_values::ValueChange;
use ferric_values::list::{self, Delta, End};

use super::vector::Strings;
use crate::fault::Fault;
use crate::stored::MAX_COPY;

/// The change that stores `elements`. Most of a large list goes to the pages of `draft`, which must
/// be an empty list and outlive the write of the change.
pub(super) fn prepare(draft: &mut Draft<'_>, elements: &Strings) -> Result<ValueChange, Fault> {
    if elements.bytes() <= MAX_COPY {
        return Ok(list::put(elements.iter(), 0));
    }
    let (mut batch, mut batch_bytes) = (Vec::new(), 0);
    let mut elements = elements.iter().peekable();
    while let Some(element) = elements.next() {
        batch.push(element);
        batch_bytes += element.len() + 1;
        if batch_bytes >= MAX_COPY || elements.peek().is_none() {
            draft.apply(Delta::new().push(End::Right, &batch).bytes())?;
            batch.clear();
            batch_bytes = 0;
        }
    }
    draft.finish()?;
    Ok(list::put_object(draft.root()))
}
