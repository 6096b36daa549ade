//! The fences between the lanes of a forwarding link.

use crate::base::sync as atomic;

#[path = "../../../state/src/forward/fence.rs"]
pub(crate) mod fence;
#[path = "../../../state/src/forward/mark_changes.rs"]
pub(crate) mod mark_changes;
