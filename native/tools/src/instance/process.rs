//! Finds other processes and reads their environments.

use std::fs;

use ferric_config::Environment;

use crate::platform::kernel;
pub(crate) use crate::platform::kernel::is_alive;

/// Names a server on its command line, with or without Erlang distribution.
pub(crate) const NODE_FLAG: &str = "-ferricstore_node";

/// The process of a server that has no control socket: it still boots, or its release is older.
pub(crate) fn of_node(node: &str) -> Option<u32> {
    let flags = [NODE_FLAG, "-name", "-sname", "--name", "--sname"];
    let names_it = |pair: &[&str]| flags.contains(&pair[0]) && pair[1] == node;
    // A server of that name in a container is a different one.
    let mut named = with_arguments(move |arguments| arguments.windows(2).any(names_it));
    named.find(|pid| kernel::shares_network(*pid))
}

/// The processes whose arguments satisfy `test`.
pub(crate) fn with_arguments(test: impl Fn(&[&str]) -> bool) -> impl Iterator<Item = u32> {
    kernel::processes().into_iter().filter(move |pid| {
        kernel::arguments(*pid).is_some_and(|line| {
            test(&String::from_utf8_lossy(&line).split('\0').collect::<Vec<_>>())
        })
    })
}

/// The variables that a process was started with, if this user may read them.
pub(crate) fn environment(pid: u32) -> Option<Environment> {
    let bytes = kernel::environment(pid)?;
    let text = String::from_utf8_lossy(&bytes);
    let pairs = text.split('\0').filter_map(|pair| pair.split_once('='));
    Some(Environment::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned()))))
}

/// Whether Erlang can run in the working directory. After `sudo -u` it often cannot.
pub(crate) fn can_use_working_directory() -> bool {
    std::env::current_dir().and_then(|dir| fs::read_dir(dir.join("."))).is_ok()
}
