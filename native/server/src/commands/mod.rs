//! Collects the handlers of server and client commands from their modules.

use std::sync::LazyLock;

use crate::context::{Functions, Handler};
use crate::session::Session;
use crate::{
    acl, administration, blocked, clients, discovery, migrate, once, pubsub, replay, scripts,
    transactions,
};
use ferric_commands::table::{entries, lookup_full};

const ALL: &[Functions] = &[
    migrate::FUNCTIONS,
    crate::export::commands::FUNCTIONS,
    replay::FUNCTIONS,
    crate::replicaof::FUNCTIONS,
    administration::databases::FUNCTIONS,
    transactions::commands::FUNCTIONS,
    once::FUNCTIONS,
    crate::feed::FUNCTIONS,
    blocked::acknowledge::FUNCTIONS,
    pubsub::commands::FUNCTIONS,
    scripts::commands::FUNCTIONS,
    clients::connection::FUNCTIONS,
    clients::commands::FUNCTIONS,
    acl::commands::FUNCTIONS,
    acl::tokens::FUNCTIONS,
    administration::FUNCTIONS,
    administration::cluster::FUNCTIONS,
    discovery::cluster::FUNCTIONS,
    discovery::sentinel::FUNCTIONS,
    administration::maintenance::FUNCTIONS,
    crate::archive::commands::FUNCTIONS,
];

static BY_INDEX: LazyLock<Box<[Option<Handler>]>> = LazyLock::new(|| {
    let mut functions = vec![None; entries().len()];
    for (name, handler) in ALL.iter().copied().flatten() {
        if let Some(entry) = lookup_full(name.as_bytes()) {
            functions[entry.index] = Some(*handler);
        }
    }
    functions.into()
});

/// The handlers by command index.
#[inline]
pub(crate) fn by_index() -> &'static [Option<Handler>] {
    &BY_INDEX
}

/// The handlers available to a session.
#[inline]
pub(crate) fn of(session: &Session) -> &'static [Option<Handler>] {
    if session.service.is_sentinel() { discovery::sentinel::by_index() } else { by_index() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_of_the_server_has_one_function_and_no_other_has() {
        for entry in entries() {
            let named = ALL.iter().copied().flatten().filter(|(name, _)| *name == entry.full_name);
            assert_eq!(named.count(), usize::from(entry.command.of_server), "{}", entry.full_name);
        }
        let named = ALL.iter().map(|functions| functions.len()).sum::<usize>();
        assert_eq!(by_index().iter().flatten().count(), named);
    }
}
