//! The handlers of the commands about the server, its clients and its users. A feature has its own.
//!
//! Each file lists its own handlers in `HANDLERS`, and `ALL` lists the files.

mod acknowledge;
mod acl;
pub(crate) mod administration;
mod clients;
pub(crate) mod discovery;
mod migrate;
mod once;
mod pubsub;
mod replay;
pub(crate) mod scripts;
mod transactions;

use std::sync::LazyLock;

use ferric_commands::table::{entries, lookup_full};

use crate::features;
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
    clients::HANDLERS,
    clients::connection::HANDLERS,
    clients::kill::HANDLERS,
    clients::list::HANDLERS,
    clients::pause::HANDLERS,
    clients::tracking::HANDLERS,
    discovery::cluster::HANDLERS,
    discovery::sentinel::HANDLERS,
    migrate::HANDLERS,
    once::HANDLERS,
    pubsub::HANDLERS,
    pubsub::inspect::HANDLERS,
    pubsub::subscribe::HANDLERS,
    replay::HANDLERS,
    scripts::cache::HANDLERS,
    scripts::eval::HANDLERS,
    scripts::function::HANDLERS,
    transactions::HANDLERS,
];

fn all() -> impl Iterator<Item = Handlers> {
    ALL.iter().chain(features::HANDLERS.iter().copied().flatten()).copied()
}

static BY_INDEX: LazyLock<Box<[Option<Handler>]>> = LazyLock::new(|| {
    let mut functions = vec![None; entries().len()];
    for (name, handler) in all().flatten() {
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
            let named = all().flatten().filter(|(name, _)| *name == entry.full_name);
            assert_eq!(named.count(), usize::from(entry.command.of_server), "{}", entry.full_name);
        }
        let named = all().map(|functions| functions.len()).sum::<usize>();
        assert_eq!(by_index().iter().flatten().count(), named);
    }
}
