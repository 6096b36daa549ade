//! Finds the running server that a command is meant for.
//!
//! A server listens on a control socket that is named after its node. The kernel reports which
//! process that is, and the process's environment holds its real settings and its access token.

pub(crate) mod owner;
pub(crate) mod process;
pub(crate) mod socket;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use ferric_config::{Environment, PREFIX, Value, table};

use crate::platform::{Os, Platform, kernel};
use crate::start;
use owner::Owner;
use socket::Socket;

/// Holds the secret that the control socket requires for everything but `health`.
pub(crate) const TOKEN: &str = "RELEASE_CONTROL_TOKEN";
/// Holds, as a JSON object, the previous values of the variables that the start has replaced.
pub(crate) const REPLACED: &str = "RELEASE_REPLACED_VARIABLES";

/// The name and port that distinguish the servers of one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    /// `name@host`. Without a node name, a server is named after its port.
    pub node: String,
    /// The first port that is not disabled, or 0.
    pub port: u16,
    /// Whether a node name is set.
    pub is_named: bool,
}

impl Identity {
    /// The identity of a server that is started with these variables.
    pub(crate) fn of(env: &Environment) -> Result<Identity, String> {
        let mut port = 0u16;
        for name in ["port", "health-port", "tls-port"] {
            if port == 0 {
                port = env.value(table::get(name))?.integer().unwrap_or(0);
            }
        }
        let name = env.value(table::get("node-name"))?;
        let node = match name.text() {
            None => format!("ferricstore_{port}@127.0.0.1"),
            Some(name) if name.contains('@') => name.to_owned(),
            Some(name) => format!("{name}@127.0.0.1"),
        };
        Ok(Identity { node, port, is_named: name != Value::None })
    }

    /// The identity of an unnamed server whose port number another one uses on another address.
    pub(crate) fn with_address(&self, env: &Environment) -> Option<Identity> {
        let address = specific_addresses(env).filter(|_| !self.is_named && self.port != 0)?;
        let address = address.first()?.to_string().replace(['.', ':'], "-");
        let node = format!("ferricstore_{}_{address}@127.0.0.1", self.port);
        Some(Identity { node, ..self.clone() })
    }

    /// Whether the node can only be on this machine.
    pub(crate) fn is_local(&self) -> bool {
        self.node.ends_with("@127.0.0.1")
    }
}

/// The addresses that `bind` is set to, unless one of them is a wildcard.
pub(crate) fn specific_addresses(env: &Environment) -> Option<Vec<IpAddr>> {
    let addresses = env.value(table::get("bind")).ok()?.addresses().to_vec();
    (is_set(env, "bind") && !addresses.iter().any(IpAddr::is_unspecified)).then_some(addresses)
}

/// A running server.
pub(crate) struct Server {
    /// `None` if it is in a PID namespace that this process cannot see.
    pub pid: Option<u32>,
    /// `None` while it boots, and for a release that has no control socket.
    pub socket: Option<Socket>,
    /// Its variables after its arguments were applied. Only its user and root can read them.
    pub env: Option<Environment>,
}

impl Server {
    /// The server with exactly this node name.
    pub(crate) fn named(node: &str) -> Option<Server> {
        Server::at(&socket::name(node)).or_else(|| {
            let pid = process::of_node(node)?;
            Some(Server { pid: Some(pid), socket: None, env: process::environment(pid) })
        })
    }

    fn at(name: &str) -> Option<Server> {
        let socket = Socket::connect(name)?;
        let pid = socket.peer();
        Some(Server { pid, socket: Some(socket), env: pid.and_then(process::environment) })
    }

    /// The server that these variables address. `is_exact`: arguments have named it.
    pub(crate) fn find(env: &Environment, is_exact: bool) -> Result<Option<Server>, String> {
        let identity = Identity::of(env)?;
        let is_elsewhere = |it: &Server| !identity.is_named && it.is_on_other_addresses(env);
        let named = (identity.with_address(env).and_then(|it| Server::named(&it.node)))
            .or_else(|| Server::named(&identity.node).filter(|it| !is_elsewhere(it)));
        // Without a port or a name, a data directory takes precedence over the default port.
        let uses_data_dir = |server: &Server| server.uses_data_dir(env) == Some(true);
        if is_addressed_by_data_dir(env)
            && !named.as_ref().is_some_and(uses_data_dir)
            && let Some(server) = Server::only(uses_data_dir)
        {
            return Ok(Some(server));
        }
        Ok(named.or_else(|| {
            Server::only(|it| {
                it.has_port_of(&identity) && !is_elsewhere(it)
                    || !is_exact && it.was_started_with(env)
            })
        }))
    }

    /// The server that satisfies `test`, unless there are several.
    fn only(test: impl Fn(&Server) -> bool) -> Option<Server> {
        let servers = Os::socket_names().into_iter().filter_map(|name| Server::at(&name));
        let mut matches = servers.filter(test);
        matches.next().filter(|_| matches.next().is_none())
    }

    /// Whether its data directory is the one that `env` names; `None` if this user cannot tell.
    pub(crate) fn uses_data_dir(&self, env: &Environment) -> Option<bool> {
        let inode = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
        // The same path may be another directory in a container.
        let own = start::data_dir(&self.settings()?);
        let own = inode(&kernel::path_in(self.pid?, &own))?;
        Some(inode(&start::data_dir(env)) == Some(own))
    }

    /// Whether it is known to listen on none of the addresses that `env` names.
    pub(crate) fn is_on_other_addresses(&self, env: &Environment) -> bool {
        let own = self.env.as_ref().and_then(specific_addresses);
        let addresses = own.zip(specific_addresses(env));
        addresses.is_some_and(|(own, named)| !own.iter().any(|address| named.contains(address)))
    }

    /// Its user, if that is neither this command's nor root, and its settings are readable.
    pub(crate) fn other_owner(&self) -> std::io::Result<Option<Owner>> {
        self.pid.filter(|_| self.env.is_some()).map_or(Ok(None), Owner::if_other)
    }

    /// A named server is also found by its port.
    fn has_port_of(&self, wanted: &Identity) -> bool {
        let own = self.env.as_ref().and_then(|env| Identity::of(env).ok());
        !wanted.is_named && wanted.port != 0 && own.is_some_and(|own| own.port == wanted.port)
    }

    /// Whether it had these variables, and only its arguments gave it another port or name. A
    /// container's health check has no other way to name it. On a host several servers may differ
    /// in nothing but arguments, so it must also use the data directory that the variables name.
    fn was_started_with(&self, env: &Environment) -> bool {
        let data_dir = |env: &Environment| env.value(table::get("data-dir")).ok();
        let (Some(given), Some(settings)) = (self.given(), self.settings()) else { return false };
        Identity::of(&given) == Identity::of(env)
            && (self.pid == Some(1) || data_dir(&settings) == data_dir(env))
    }

    /// The value of one of its variables.
    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.env.as_ref().map(|env| env.raw(name)).filter(|value| !value.is_empty())
    }

    /// Its variables before its arguments were applied.
    fn given(&self) -> Option<Environment> {
        let mut variables: BTreeMap<String, String> = self.env.as_ref()?.variables().collect();
        let replaced = self.variable(REPLACED).and_then(|json| serde_json::from_str(json).ok());
        variables.append(&mut replaced.unwrap_or_default());
        Some(Environment::new(variables))
    }

    /// Its settings, with absolute paths. Other variables, such as `ERL_FLAGS`, are left out so
    /// that they cannot make a command of root's run code.
    pub(crate) fn settings(&self) -> Option<Environment> {
        let env = self.env.as_ref()?;
        let is_setting = |name: &str| name.starts_with(PREFIX) || name == "RELEASE_USER_HOME";
        let settings = env.variables().filter(|(name, _)| is_setting(name));
        Some(Environment::new(settings.chain(env.absolute_paths(Path::new(env.raw("PWD"))))))
    }

    /// The settings in `env` whose values the server neither was given nor uses.
    pub(crate) fn differences(&self, env: &Environment) -> Vec<String> {
        let known = [self.env.clone(), self.given()].map(Option::unwrap_or_default);
        let differs = |name: &str, value: &str| known.iter().all(|env| env.raw(name) != value);
        let settings = env.variables().filter(|(name, _)| name.starts_with(PREFIX));
        settings.filter(|(name, value)| differs(name, value)).map(|(name, _)| name).collect()
    }
}

/// Whether a variable sets the setting `name` explicitly.
pub(crate) fn is_set(env: &Environment, name: &str) -> bool {
    table::get(name).variables().any(|variable| !env.raw(&variable).is_empty())
}

/// Whether a data directory is all that these variables say about which server is meant.
pub(crate) fn is_addressed_by_data_dir(env: &Environment) -> bool {
    is_set(env, "data-dir") && !is_set(env, "port") && !is_set(env, "node-name")
}

/// The error for a server that does not run, with the variables that address those that do.
pub(crate) fn missing(identity: &Identity) -> String {
    let address = |node: &str| {
        let port = node.strip_prefix("ferricstore_").and_then(|it| it.strip_suffix("@127.0.0.1"));
        match port.map(|it| it.split_once('_').ok_or(it)) {
            Some(Ok((port, address))) => {
                let address = [".", ":"].map(|separator| address.replace('-', separator));
                let address = address.iter().find(|it| it.parse::<IpAddr>().is_ok());
                format!("FERRICSTORE_PORT={port},FERRICSTORE_BIND={}", address.map_or("", |it| it))
            }
            Some(Err(port)) => format!("FERRICSTORE_PORT={port}"),
            None => format!("FERRICSTORE_NODE_NAME={}", node.escape_debug()),
        }
    };
    let others: Vec<String> = Os::socket_names().iter().map(|name| address(name)).collect();
    format!(
        "no server named {} runs here. Set FERRICSTORE_PORT, or FERRICSTORE_NODE_NAME if it has a \
         name, to the value that it was started with{}{}",
        identity.node,
        if others.is_empty() { "" } else { ". Running servers: " },
        others.join(" ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(variables: &[(&str, &str)]) -> Environment {
        Environment::new(variables.iter().map(|(name, it)| (name.to_string(), it.to_string())))
    }

    /// Started in /srv by `FERRICSTORE_DATA_DIR=a start --port 7000`.
    fn server(pid: u32) -> Server {
        let env = environment(&[
            ("PWD", "/srv"),
            ("ERL_FLAGS", "-eval code"),
            ("FERRICSTORE_DATA_DIR", "a"),
            ("FERRICSTORE_PORT", "7000"),
            (REPLACED, r#"{"FERRICSTORE_PORT":""}"#),
        ]);
        Server { pid: Some(pid), socket: None, env: Some(env) }
    }

    #[test]
    fn variables_alone_address_a_server_only_if_no_other_can_be_meant() {
        let same_dir = ("FERRICSTORE_DATA_DIR", "/srv/a");
        assert!(server(9).was_started_with(&environment(&[same_dir])));
        assert!(!server(9).was_started_with(&environment(&[same_dir, ("FERRICSTORE_PORT", "1")])));
        assert!(!server(9).was_started_with(&environment(&[])));
        assert!(server(1).was_started_with(&environment(&[])));
    }

    #[test]
    fn a_port_addresses_a_server_unless_a_name_is_set() {
        let wanted = |variables| Identity::of(&environment(variables)).expect("valid");
        let port = ("FERRICSTORE_PORT", "7000");
        let (alone, with_name) = ([port], [port, ("FERRICSTORE_NODE_NAME", "other")]);
        assert!(server(9).has_port_of(&wanted(&alone)));
        assert!(!server(9).has_port_of(&wanted(&with_name)));
        assert!(!server(9).has_port_of(&wanted(&[])));
    }

    #[test]
    fn servers_with_one_port_number_are_distinguished_by_address() {
        let bound = |address| environment(&[("FERRICSTORE_BIND", address)]);
        let first = Server { pid: None, socket: None, env: Some(bound("127.0.0.1")) };
        assert!(first.is_on_other_addresses(&bound("127.0.0.2")));
        for same in [bound("127.0.0.2,127.0.0.1"), bound("0.0.0.0"), environment(&[])] {
            assert!(!first.is_on_other_addresses(&same));
        }
        let second = Identity::of(&bound("::2")).expect("valid").with_address(&bound("::2"));
        assert_eq!(second.expect("a name").node, "ferricstore_6379_--2@127.0.0.1");
    }

    #[test]
    fn only_settings_are_taken_from_a_server() {
        let settings = server(9).settings().expect("readable");
        assert_eq!(settings.raw("FERRICSTORE_DATA_DIR"), "/srv/a");
        assert_eq!(settings.raw("ERL_FLAGS"), "");
        let own = environment(&[("FERRICSTORE_DATA_DIR", "a"), ("FERRICSTORE_PASSWORD", "x")]);
        assert_eq!(server(9).differences(&own), ["FERRICSTORE_PASSWORD"]);
    }
}
