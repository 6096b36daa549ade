//! Layer 6: the handlers of the commands about the server, its clients and its users.
//!
//! Each file lists its own handlers in `HANDLERS`, and `ALL` lists the files.

mod acknowledge;
mod acl;
pub(crate) mod administration;
mod archive;
mod clients;
pub(crate) mod discovery;
mod erasure;
mod export;
mod feed;
mod group;
mod migrate;
mod once;
mod pubsub;
mod replay;
mod replicaof;
pub(crate) mod scripts;
mod search;
mod transactions;

use std::sync::LazyLock;

use ferric_commands::table::{entries, lookup_full};

use crate::node::context::{Handler, Handlers};

const ALL: &[Handlers] = &[
    acknowledge::HANDLERS,
    acl::HANDLERS,
    acl::change::HANDLERS,
    acl::tokens::HANDLERS,
    administration::HANDLERS,
    administration::cluster::HANDLERS,
    administration::command::HANDLERS,
    administration::command_info::HANDLERS,
    administration::config::HANDLERS,
    administration::databases::HANDLERS,
    administration::debug::HANDLERS,
    administration::hotkeys::HANDLERS,
    administration::info::HANDLERS,
    administration::latency::HANDLERS,
    administration::lolwut::HANDLERS,
    administration::maintenance::HANDLERS,
    administration::memory::HANDLERS,
    administration::module::HANDLERS,
    administration::monitor::HANDLERS,
    administration::persistence::HANDLERS,
    administration::replication::HANDLERS,
    administration::slowlog::HANDLERS,
    archive::HANDLERS,
    clients::HANDLERS,
    clients::connection::HANDLERS,
    clients::kill::HANDLERS,
    clients::list::HANDLERS,
    clients::pause::HANDLERS,
    clients::tracking::HANDLERS,
    discovery::cluster::HANDLERS,
    discovery::sentinel::HANDLERS,
    erasure::HANDLERS,
    export::HANDLERS,
    feed::changes::HANDLERS,
    feed::consumers::HANDLERS,
    group::HANDLERS,
    migrate::HANDLERS,
    once::HANDLERS,
    pubsub::HANDLERS,
    pubsub::inspect::HANDLERS,
    pubsub::subscribe::HANDLERS,
    replay::HANDLERS,
    replicaof::HANDLERS,
    scripts::cache::HANDLERS,
    scripts::eval::HANDLERS,
    scripts::function::HANDLERS,
    search::aliases::HANDLERS,
    search::cursors::HANDLERS,
    search::documents::HANDLERS,
    search::indexes::HANDLERS,
    search::query::HANDLERS,
    search::vocabulary::HANDLERS,
    transactions::HANDLERS,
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

pub(crate) fn by_index() -> &'static [Option<Handler>] {
    &BY_INDEX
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
