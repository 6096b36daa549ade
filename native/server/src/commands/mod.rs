//! Layer 6: the handlers of the commands about the server, its clients and its users.
//!
//! Each file lists its own handlers in `FUNCTIONS`, and `ALL` lists the files.

mod acknowledge;
mod acl;
pub(crate) mod administration;
mod archive;
mod clients;
mod discovery;
mod export;
mod feed;
mod migrate;
mod once;
mod pubsub;
mod replay;
mod replicaof;
pub(crate) mod scripts;
mod transactions;

use std::sync::LazyLock;

use ferric_commands::table::{entries, lookup_full};

use crate::node::context::{Functions, Handler, HandlerTables};

const ALL: &[Functions] = &[
    acknowledge::FUNCTIONS,
    acl::FUNCTIONS,
    acl::change::FUNCTIONS,
    acl::tokens::FUNCTIONS,
    administration::FUNCTIONS,
    administration::cluster::FUNCTIONS,
    administration::command::FUNCTIONS,
    administration::command_info::FUNCTIONS,
    administration::config::FUNCTIONS,
    administration::databases::FUNCTIONS,
    administration::debug::FUNCTIONS,
    administration::hotkeys::FUNCTIONS,
    administration::info::FUNCTIONS,
    administration::latency::FUNCTIONS,
    administration::lolwut::FUNCTIONS,
    administration::maintenance::FUNCTIONS,
    administration::memory::FUNCTIONS,
    administration::module::FUNCTIONS,
    administration::monitor::FUNCTIONS,
    administration::persistence::FUNCTIONS,
    administration::replication::FUNCTIONS,
    administration::slowlog::FUNCTIONS,
    archive::FUNCTIONS,
    clients::FUNCTIONS,
    clients::connection::FUNCTIONS,
    clients::kill::FUNCTIONS,
    clients::list::FUNCTIONS,
    clients::pause::FUNCTIONS,
    clients::tracking::FUNCTIONS,
    discovery::cluster::FUNCTIONS,
    discovery::sentinel::FUNCTIONS,
    export::FUNCTIONS,
    feed::changes::FUNCTIONS,
    feed::consumers::FUNCTIONS,
    migrate::FUNCTIONS,
    once::FUNCTIONS,
    pubsub::FUNCTIONS,
    pubsub::inspect::FUNCTIONS,
    pubsub::subscribe::FUNCTIONS,
    replay::FUNCTIONS,
    replicaof::FUNCTIONS,
    scripts::cache::FUNCTIONS,
    scripts::eval::FUNCTIONS,
    scripts::function::FUNCTIONS,
    transactions::FUNCTIONS,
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

fn by_index() -> &'static [Option<Handler>] {
    &BY_INDEX
}

pub(crate) fn tables() -> HandlerTables {
    HandlerTables { store: by_index(), sentinel: discovery::sentinel::by_index() }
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
