//! Erlang distribution: its flags, its cookie, and calls that cannot use the control socket.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ferric_config::{Environment, PUBLIC_COOKIE, loopback_address, table};

use crate::instance::{Identity, Server, TOKEN, process};
use crate::platform::own_user;
use crate::{Outcome, start};

/// Erlang reads the cookie from this file in HOME. As an argument, every user could see it.
const COOKIE_FILE: &str = ".erlang.cookie";
/// Keeps Mix's script from looking for a cookie of its own.
const COOKIE_PLACEHOLDER: &str = "in-a-file";
const EPMD_PORT: u16 = 4369;
const EPMD_TIMEOUT: Duration = Duration::from_secs(2);
const EPMD_NAMES_REQUEST: &[u8] = b"\0\x01n";
const MAX_EPMD_REPLY_LEN: u64 = 1 << 20;

/// The variables that give a virtual machine this node's name, or let it call that node.
pub(crate) fn variables(identity: &Identity, env: &Environment) -> BTreeMap<String, String> {
    // A long name needs a dot in its host name, which a container's host name lacks.
    let is_long = identity.node.split_once('@').is_some_and(|(_, host)| host.contains('.'));
    let mut options = env.raw("ELIXIR_ERL_OPTIONS").to_owned();
    let mut variables = vec![
        ("RELEASE_NODE", &*identity.node),
        ("RELEASE_DISTRIBUTION", if is_long { "name" } else { "sname" }),
        ("RELEASE_COOKIE", COOKIE_PLACEHOLDER),
    ];
    // Anyone who reaches the port and knows the cookie can run code.
    let host = identity.node.split_once('@').and_then(|(_, host)| loopback_address(host));
    let address = host.map(|address| address.to_string());
    if let Some(address) = &address {
        options += &format!(" -kernel inet_dist_use_interface {{{}}}", address.replace('.', ","));
    }
    // One port mapper serves the whole machine, so it listens on all addresses unless it is certain
    // that only loopback is needed.
    if host == Some(std::net::Ipv4Addr::LOCALHOST) {
        variables.push(("ERL_EPMD_ADDRESS", "127.0.0.1"));
    }
    variables.push(("ELIXIR_ERL_OPTIONS", &options));
    variables.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// The cookie, unless it is to be random. Named nodes share a public one by default.
fn given_cookie(identity: &Identity, env: &Environment) -> Option<String> {
    let setting = env.value(table::get("cookie")).ok();
    let release = env.raw("RELEASE_COOKIE").replace(['\r', '\n'], "");
    (setting.and_then(|value| value.text().map(str::to_owned)))
        .or(Some(release).filter(|it| !it.is_empty() && it != COOKIE_PLACEHOLDER))
        .or(identity.is_named.then(|| PUBLIC_COOKIE.to_owned()))
}

/// The directories that may hold this node's cookie, best first. Each is hidden, so that it is not
/// taken for a stray file in a data directory.
pub(crate) fn homes(identity: &Identity, env: &Environment, tmp: &Path) -> Vec<PathBuf> {
    let suffix = if given_cookie(identity, env).is_some() { "-given" } else { "" };
    let name = format!(".{}-{}{suffix}", identity.node, own_user());
    let others = [start::data_dir(env), "/dev/shm".into()].into_iter().filter(|it| it.is_dir());
    [tmp.to_owned()].into_iter().chain(others).map(|dir| dir.join(&name)).collect()
}

/// Writes the cookie to the first of `homes` that this user can own, and returns that one.
pub(crate) fn store_cookie(
    identity: &Identity,
    env: &Environment,
    homes: Vec<PathBuf>,
) -> Option<PathBuf> {
    let given = given_cookie(identity, env);
    homes.into_iter().find(|home| write_cookie(home, given.as_deref()).is_ok())
}

/// A random cookie is kept from one start to the next, unless others could have read it.
fn write_cookie(home: &Path, given: Option<&str>) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(home)?;
    if !is_own_directory(home) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    fs::set_permissions(home, Permissions::from_mode(0o700))?;
    let cookie = match given {
        Some(cookie) => cookie.to_owned(),
        None if has_usable_cookie(home) => return Ok(()),
        None => start::random_secret()?,
    };
    let new = home.join(format!(".new.{}", &start::random_secret()?[..16]));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o400).open(&new)?;
    let written = file.write_all(cookie.as_bytes());
    written.and_then(|()| fs::rename(&new, home.join(COOKIE_FILE))).inspect_err(|_| {
        _ = fs::remove_file(&new);
    })
}

/// Whether this is a directory of this user's, and not a link to one.
pub(crate) fn is_own_directory(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|it| it.is_dir() && it.uid() == own_user())
}

/// Erlang refuses a cookie file that others have access to.
fn has_usable_cookie(home: &Path) -> bool {
    let path = home.join(COOKIE_FILE);
    fs::symlink_metadata(&path)
        .is_ok_and(|it| it.is_file() && it.len() > 0 && it.mode() & 0o77 == 0)
        && fs::File::open(path).is_ok()
}

fn is_off(server: &Server) -> bool {
    server.variable("RELEASE_DISTRIBUTION") == Some("none")
}

fn cookie_home(server: &Server) -> Option<&str> {
    server.variable("HOME").filter(|home| has_usable_cookie(Path::new(home)))
}

/// Whether distribution can reach this local server. It cannot if the node's host has no IPv4
/// address, or if a port mapper that was there before listens on loopback only.
pub(crate) fn is_reachable(server: &Server) -> bool {
    let port = std::env::var("ERL_EPMD_PORT").ok().and_then(|port| port.parse().ok());
    let is_registered = || {
        let (name, host) = server.variable("RELEASE_NODE")?.split_once('@')?;
        let mut addresses = (host, port.unwrap_or(EPMD_PORT)).to_socket_addrs().ok()?;
        let names = registered_names(addresses.find(SocketAddr::is_ipv4)?).ok()?;
        Some(names.contains(&format!("name {name} at port ")))
    };
    !is_off(server)
        && server.variable("ERL_EPMD_PORT").and_then(|port| port.parse().ok()) == port
        && cookie_home(server).is_some()
        && is_registered() == Some(true)
}

/// The output of `epmd -names`, preceded by four bytes of port number.
fn registered_names(mapper: SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&mapper, EPMD_TIMEOUT)?;
    stream.set_read_timeout(Some(EPMD_TIMEOUT))?;
    stream.write_all(EPMD_NAMES_REQUEST)?;
    let mut names = Vec::new();
    stream.take(MAX_EPMD_REPLY_LEN).read_to_end(&mut names)?;
    Ok(String::from_utf8_lossy(&names).into_owned())
}

/// Replaces this process with a virtual machine that runs the request. Returns only on failure.
pub(crate) fn call(env: &Environment, server: Option<&Server>, request: &[&str]) -> Outcome<u8> {
    let mut identity = Identity::of(server.and_then(|it| it.env.as_ref()).unwrap_or(env))?;
    if let Some(node) = server.and_then(|it| it.variable("RELEASE_NODE")) {
        node.clone_into(&mut identity.node);
    }
    let node = &identity.node;
    if server.is_some_and(|it| it.variable(TOKEN).is_some() && !is_reachable(it)) {
        return Err(format!("{node} has not opened its control socket; see its log").into());
    }
    let here = "run this on its machine or in its container, as the server's user or as root";
    let arguments: &[&str] = match request {
        ["stop"] => &["rpc", ":init.stop()"],
        ["restart"] => &["rpc", "FerricStore.Application.restart()"],
        ["cluster", "status"] => &["rpc", "IO.write(FerricStore.Cluster.describe())"],
        ["cluster", ..] if server.is_some_and(|it| it.env.is_some()) => {
            return Err(format!("{node} runs an older release, which has only `status`").into());
        }
        ["cluster", ..] => return Err(format!("cannot control {node} from here: {here}").into()),
        _ => request,
    };
    let mut script = start::prepared_script()?;
    script.args(arguments).envs(variables(&identity, env));
    let is_disabled = env.value(table::get("distribution"))? == ferric_config::Value::Word("off");
    let given = given_cookie(&identity, env);
    // A node can run code in every node that is connected to it.
    let owner = server.map(Server::other_owner).transpose()?.flatten();
    if let Some(owner) = &owner {
        owner.assume().map_err(|why| format!("cannot control {node} from here ({why}): {here}"))?;
    }
    let home = match (server.and_then(cookie_home), given) {
        (Some(home), _) => home.into(),
        (None, Some(cookie)) if !is_disabled => {
            let name = format!(".ferricstore-caller-{node}-{}", own_user());
            let homes = [std::env::temp_dir().join(&name), Path::new("/dev/shm").join(&name)];
            homes
                .into_iter()
                .find(|home| write_cookie(home, Some(&cookie)).is_ok())
                .ok_or("cannot store the cookie; set TMPDIR to a writable directory")?
        }
        (None, _) if server.is_none() => return Err(crate::instance::missing(&identity).into()),
        (None, _) => return Err(format!("cannot control {node} from here: {here}").into()),
    };
    let iex_home = Some(env.raw("IEX_HOME")).filter(|it| !it.is_empty());
    script.env("HOME", home).env("IEX_HOME", iex_home.unwrap_or(env.raw("HOME")));
    if owner.is_some() || !process::can_use_working_directory() {
        script.current_dir("/");
    }
    Err(script.exec().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_random_cookie_is_kept_until_others_have_access_to_it() {
        let home = std::env::temp_dir().join(format!("ferric-cookie-{}", std::process::id()));
        let file = home.join(COOKIE_FILE);
        let cookie = || write_cookie(&home, None).and_then(|()| fs::read(&file)).expect("a cookie");
        let first = cookie();
        assert_eq!(cookie(), first);
        // As Kubernetes's fsGroup does.
        fs::set_permissions(&file, Permissions::from_mode(0o660)).expect("changed");
        assert!(cookie() != first && has_usable_cookie(&home));
        fs::remove_dir_all(home).expect("removed");
    }
}
