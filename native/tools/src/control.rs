//! `stop`, `pid`, `restart`, `cluster`, `rpc` and `remote`: commands for the running server.
//!
//! They use its control socket. Erlang distribution remains for a server on another machine, of
//! another user or of an older release, and for a `remote` shell with line editing.

use std::ffi::OsString;
use std::io::IsTerminal;
use std::thread::sleep;
use std::time::{Duration, Instant};

use ferric_config::{Environment, table};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::instance::{self, Identity, Server, TOKEN, process};
use crate::{EXIT_OK, Outcome, distribution, doctor, print, start};

/// The start options that select a server. `cluster` has other options of its own.
pub(crate) const ADDRESS_OPTIONS: [&str; 4] = ["--port", "--node-name", "--data-dir", "--dir"];
const DATA_DIR_OPTIONS: [&str; 2] = ["--data-dir", "--dir"];

/// Longer than draining the connections and the last sync may take.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);
/// How long a virtual machine may take to open its control socket.
const BOOT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs the command and returns its exit status.
pub(crate) fn run(command: &str, args: &[OsString]) -> Outcome<u8> {
    let args: Vec<String> = args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let (own, address) = split(command, &args);
    match (command, own.first().map(String::as_str), start::version(&address)) {
        (_, _, Some(version)) => return Ok(print(&version, EXIT_OK)),
        ("cluster", None, _) => return Err("a command is required; see --help".into()),
        ("rpc", None | Some(""), _) => return Err("an expression is required".into()),
        _ => {}
    }
    let (env, server) = locate(&address)?;
    let request: Vec<&str> = [command].into_iter().chain(own.iter().map(String::as_str)).collect();
    match (command, server.as_ref().and_then(|server| server.pid)) {
        ("pid", Some(pid)) => Ok(print(&format!("{pid}\n"), EXIT_OK)),
        ("stop", Some(pid)) => {
            // A signal also reaches a server that boots. Root may lack CAP_KILL in a container.
            let status = match kill(Pid::from_raw(pid.try_into()?), Signal::SIGTERM) {
                Ok(()) => EXIT_OK,
                Err(_) => call(&env, server, &request)?,
            };
            if status == EXIT_OK { await_exit(pid).map(|()| EXIT_OK) } else { Ok(status) }
        }
        _ => call(&env, server, &request),
    }
}

/// Separates a command's own arguments from those that select the server.
fn split(command: &str, args: &[String]) -> (Vec<String>, Vec<String>) {
    let mut args = args.to_vec();
    // The port is spelled as for `cli` too. Without a number, `-p` may be an option's value.
    for index in 1..args.len() {
        if args[index - 1] == "-p" && args[index].parse::<u16>().is_ok() {
            args[index - 1] = "--port".to_owned();
        }
    }
    match command {
        "rpc" => {
            // Like Mix's script, `rpc` ignores further arguments that are not options.
            let is_option = |arg: &String| arg.len() > 1 && arg.starts_with('-');
            let first = args.iter().skip(1).position(is_option);
            let address = args.split_off(first.map_or(args.len(), |index| index + 1));
            (args, address)
        }
        "cluster" => split_address(&args),
        // The other commands take the same arguments as `start`.
        _ => (Vec::new(), args),
    }
}

/// Separates the arguments of `cluster` from the options that select the server.
fn split_address(args: &[String]) -> (Vec<String>, Vec<String>) {
    let (mut own, mut address) = (Vec::new(), Vec::new());
    let mut args = args.iter().cloned();
    while let Some(arg) = args.next() {
        if ADDRESS_OPTIONS.contains(&arg.as_str()) {
            address.push(arg);
            address.extend(args.next());
        } else if has_option(std::slice::from_ref(&arg), &ADDRESS_OPTIONS) {
            // Such as `--port=7000`.
            address.push(arg);
        } else {
            own.push(arg);
        }
    }
    (own, address)
}

/// This command's settings, and the server that they address if it runs on this machine.
pub(crate) fn locate(arguments: &[String]) -> Result<(Environment, Option<Server>), String> {
    let mut env = Environment::of_process();
    start::apply(arguments, &mut env)?;
    let overridden = overridden_variables(arguments, &env)?;
    if !overridden.is_empty() {
        env = Environment::new(env.variables().filter(|(name, _)| !overridden.contains(name)));
    }
    let is_set = |name| instance::is_set(&env, name);
    let is_addressed = !arguments.is_empty() || is_set("port") || is_set("node-name");
    let server = match Server::find(&env, !arguments.is_empty())? {
        None if !is_addressed => doctor::service_environment()
            .and_then(|service| Server::named(&Identity::of(&service).ok()?.node)),
        server => server,
    };
    let is_other_server = match server.as_ref().and_then(|server| server.uses_data_dir(&env)) {
        Some(uses_data_dir) => !uses_data_dir,
        // Without the overridden variables, the search ends at the default port.
        None => !overridden.is_empty(),
    };
    // A variable or a file may have changed since the start, but an option names the server.
    if has_option(arguments, &DATA_DIR_OPTIONS)
        && instance::is_addressed_by_data_dir(&env)
        && is_other_server
    {
        let dir = start::data_dir(&env);
        return Err(format!("no running server uses the data directory {}", dir.display()));
    }
    Ok((env, server))
}

/// The variables that select another server than an option does. The option takes precedence.
fn overridden_variables(arguments: &[String], env: &Environment) -> Result<Vec<String>, String> {
    if !has_option(arguments, &ADDRESS_OPTIONS) || has_option(arguments, &["--node-name"]) {
        return Ok(Vec::new());
    }
    let Some(server) = Server::find(env, true)? else { return Ok(Vec::new()) };
    let settings: &[&str] = if has_option(arguments, &["--port"]) {
        let port = |env: &Environment| Identity::of(env).ok().map(|identity| identity.port);
        let has_other_port = server.env.as_ref().is_some_and(|own| port(own) != port(env));
        if has_other_port { &["node-name"] } else { &[] }
    } else if server.uses_data_dir(env) == Some(false) {
        &["node-name", "port"]
    } else {
        &[]
    };
    Ok(settings.iter().flat_map(|name| table::get(name).variables()).collect())
}

/// Whether the arguments have one of these options.
pub(crate) fn has_option(arguments: &[String], options: &[&str]) -> bool {
    arguments.iter().any(|arg| options.contains(&arg.split('=').next().unwrap_or_default()))
}

fn call(env: &Environment, server: Option<Server>, request: &[&str]) -> Outcome<u8> {
    let Some(mut server) = server.map(await_socket) else {
        let identity = Identity::of(env)?;
        if identity.is_local() {
            return Err(instance::missing(&identity).into());
        }
        return distribution::call(env, None, request);
    };
    let wants_editor = request == ["remote"]
        && std::io::stdin().is_terminal()
        && distribution::is_reachable(&server);
    match (server.socket.take(), server.variable(TOKEN)) {
        (Some(socket), Some(token)) if !wants_editor => {
            let exit = socket.run(token, request)?;
            if !exit.message.is_empty() {
                eprintln!("{}", exit.message.trim_end());
            }
            Ok(exit.status)
        }
        _ => distribution::call(env, Some(&server), request),
    }
}

/// Waits for the socket of a server that boots or restarts. A server without a token never has one.
fn await_socket(mut server: Server) -> Server {
    let deadline = Instant::now() + BOOT_TIMEOUT;
    while server.socket.is_none()
        && server.variable(TOKEN).is_some()
        && server.pid.is_some_and(process::is_alive)
        && Instant::now() < deadline
    {
        sleep(POLL_INTERVAL * 5);
        if let Some(again) = server.variable("RELEASE_NODE").and_then(Server::named) {
            server = Server { env: again.env.or(server.env), ..again };
        }
    }
    server
}

fn await_exit(pid: u32) -> Outcome<()> {
    let deadline = Instant::now() + STOP_TIMEOUT;
    while process::is_alive(pid) {
        if Instant::now() > deadline {
            let seconds = STOP_TIMEOUT.as_secs();
            return Err(format!("process {pid} is still stopping after {seconds} seconds").into());
        }
        sleep(POLL_INTERVAL);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_takes_the_address_of_a_server_anywhere() {
        for line in ["--port 7000 remove c --timeout 5", "remove c --port 7000 --timeout 5"] {
            let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let (own, address) = split_address(&args);
            assert_eq!(own, ["remove", "c", "--timeout", "5"]);
            assert_eq!(address, ["--port", "7000"]);
        }
    }

    #[test]
    fn no_option_is_left_to_the_default_server() {
        for (command, line, expected) in [
            ("cluster", "finalize -p 7000", ["finalize", "--port 7000"]),
            ("cluster", "finalize --port=7000", ["finalize", "--port=7000"]),
            ("stop", "-p 7000", ["", "--port 7000"]),
            ("rpc", "-1 -p 7000", ["-1", "--port 7000"]),
            ("rpc", "1 word --port 7000", ["1 word", "--port 7000"]),
            ("rpc", "1 -s socket", ["1", "-s socket"]),
            ("rpc", "1 word", ["1 word", ""]),
        ] {
            let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let (own, address) = split(command, &args);
            assert_eq!([own.join(" "), address.join(" ")], expected);
        }
    }
}
