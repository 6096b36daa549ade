//! Where a session's commands come from, and what higher layers keep in it.

use std::any::Any;

#[derive(Clone, Copy, Default)]
pub enum Origin {
    #[default]
    Client,
    /// A transaction is rolled back if its replies exceed this many bytes.
    Http { max_exec_reply: usize },
    /// The server that the store follows. Its commands are neither refused nor postponed.
    Source(Source),
}

#[derive(Clone, Copy, Default)]
pub struct Source {
    /// Its version of RedisJSON.
    pub json_version: Option<u32>,
    /// It is a FerricStore server, which also sends what its commands do to reserved keys.
    pub sends_reserved_keys: bool,
}

impl Origin {
    #[inline]
    pub fn is_source(self) -> bool {
        matches!(self, Origin::Source(_))
    }

    #[inline]
    pub fn is_http(self) -> bool {
        matches!(self, Origin::Http { .. })
    }

    pub fn source(self) -> Option<Source> {
        if let Origin::Source(source) = self { Some(source) } else { None }
    }

    /// The bound of a transaction's replies, in bytes. The leader is told only this.
    pub fn max_exec_reply(self) -> usize {
        if let Origin::Http { max_exec_reply } = self { max_exec_reply } else { usize::MAX }
    }

    /// The origin of a forwarded client with that bound.
    pub fn with_max_exec_reply(max_exec_reply: usize) -> Origin {
        if max_exec_reply == usize::MAX { Origin::Client } else { Origin::Http { max_exec_reply } }
    }
}

/// Values of the types that higher layers define, at most one of each.
#[derive(Default)]
pub struct Extensions(Vec<Box<dyn Any + Send + Sync>>);

impl Extensions {
    pub fn get<T: Any>(&self) -> Option<&T> {
        self.0.iter().find_map(|it| it.downcast_ref())
    }

    pub fn get_or_default<T: Any + Send + Sync + Default>(&mut self) -> &mut T {
        if self.get::<T>().is_none() {
            self.0.push(Box::<T>::default());
        }
        self.0.iter_mut().find_map(|it| it.downcast_mut()).expect("it has been added")
    }

    pub fn insert<T: Any + Send + Sync>(&mut self, value: T) {
        self.take::<T>();
        self.0.push(Box::new(value));
    }

    pub fn take<T: Any>(&mut self) -> Option<T> {
        let at = self.0.iter().position(|it| it.is::<T>())?;
        self.0.swap_remove(at).downcast().ok().map(|it| *it)
    }
}
