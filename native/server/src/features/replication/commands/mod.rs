//! The commands with which a replica attaches, and those with which a store follows a source.

pub(crate) mod follow;
pub(crate) mod sync;

use crate::node::context::Handlers;

pub(crate) const ALL: &[Handlers] = &[follow::HANDLERS, sync::HANDLERS];
