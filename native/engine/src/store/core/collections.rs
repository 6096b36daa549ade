//! The state that large values share: decoded objects and pages.

use std::sync::Arc;

use crate::keyspace::chains::{HeapGauge, Objects};
use crate::keyspace::object::Codec;
use crate::store::options::Options;
use crate::store::pages::Pages;

/// The part of [`Core`](super::Core) for values that are stored as chains or pages.
pub(crate) struct Collections {
    objects: Objects,
    pages: Pages,
    codec: Arc<dyn Codec>,
}

impl Collections {
    pub(super) fn new(options: &Options, heap: HeapGauge) -> Collections {
        let objects = Objects::new(heap, Arc::clone(&options.waiters_called));
        Collections { objects, pages: Pages::default(), codec: Arc::clone(&options.codec) }
    }

    #[inline]
    pub(crate) fn objects(&self) -> &Objects {
        &self.objects
    }

    #[inline]
    pub(crate) fn pages(&self) -> &Pages {
        &self.pages
    }

    #[inline]
    pub(crate) fn codec(&self) -> &dyn Codec {
        &*self.codec
    }
}
