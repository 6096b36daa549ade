//! `settings COMMAND ARGUMENT…`: prepares a start for the release's script.
//!
//! The server is configured by variables. So this prints shell code that exports what the
//! arguments set and what the virtual machine needs, and notes for the operator on stderr.

pub(crate) mod daemon;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use ferric_config::conf::{self, Overrides};
use ferric_config::{Environment, Settings, table};
use ferric_server::config::startup;
use ferric_server::machine::{cores, threads};

use crate::distribution;
use crate::instance::{Identity, REPLACED, Server, TOKEN, process, socket, specific_addresses};
use crate::platform::{Os, Platform};

pub(crate) const STARTING: &[&str] = &["start", "start_iex", "daemon", "daemon_iex"];

type Variables = BTreeMap<String, String>;

/// Runs the command and returns its exit status. `help` gives the text for a command line that asks
/// for help.
pub(crate) fn run(words: &[OsString], help: fn(&[String]) -> Option<String>) -> u8 {
    let words: Vec<String> = words.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let (command, arguments) = words.split_first().map_or(("", &[][..]), |(it, rest)| (it, rest));
    let arguments = if STARTING.contains(&command) { arguments } else { &[] };
    // Mix's own `version` command does not know the commit.
    let version =
        if command == "version" { Some(crate::version::line()) } else { version(arguments) };
    let script = match help(&words).or(version) {
        Some(text) => Ok(then_exit(&text)),
        None => script(command, arguments, Environment::of_process()),
    };
    match script {
        Ok(script) => crate::print(&script, crate::EXIT_OK),
        Err(why) => {
            let verb = if STARTING.contains(&command) { "start" } else { command };
            report(&format!("FerricStore cannot {verb}: {why}"));
            crate::EXIT_PROBLEM
        }
    }
}

/// Prints a line with one write: container logs record each write separately, and not always in
/// order.
fn report(line: &str) {
    let line = format!("{line}\n");
    eprint!("{line}");
}

/// The text to print if the arguments of a start ask for the version.
pub(crate) fn version(arguments: &[String]) -> Option<String> {
    matches!(arguments.first()?.as_str(), "--version" | "-v").then(crate::version::line)
}

/// Lets the arguments of a start override the variables in `env`.
pub(crate) fn apply(arguments: &[String], env: &mut Environment) -> Result<Overrides, String> {
    let overrides = conf::read(arguments, env, &startup::check_parameter)?;
    env.apply(&overrides);
    Ok(overrides)
}

/// The start script, with a flag that its variables are already prepared.
pub(crate) fn prepared_script() -> std::io::Result<Command> {
    let mut script = Command::new(std::env::current_exe()?.with_file_name("ferricstore"));
    script.env("RELEASE_PREPARED", "yes");
    Ok(script)
}

pub(crate) fn data_dir(env: &Environment) -> PathBuf {
    let value = env.value(table::get("data-dir")).ok();
    value.as_ref().and_then(|value| value.text()).unwrap_or_default().into()
}

/// 256 random bits, in hexadecimal.
pub(crate) fn random_secret() -> std::io::Result<String> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| std::io::Error::other(error.to_string()))?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

fn script(command: &str, arguments: &[String], mut env: Environment) -> Result<String, String> {
    let given = env.clone();
    let Overrides { mut variables, notes, .. } = apply(arguments, &mut env)?;
    let must_move = !process::can_use_working_directory();
    if must_move && let Ok(dir) = std::env::current_dir() {
        variables.extend(env.absolute_paths(&dir));
    }
    if STARTING.contains(&command) {
        let settings = startup::load(&env)?;
        variables.extend(thread_variables(configure_threads(&settings), &env));
        startup::check_tier_location(&settings)?;
        startup::check_conversion(&settings)?;
        notes.iter().for_each(|note| report(&format!("FerricStore: {note}")));
        let replaced: BTreeMap<_, _> = variables.keys().map(|it| (it, given.raw(it))).collect();
        let replaced = serde_json::to_string(&replaced).map_err(|error| error.to_string())?;
        variables.insert(REPLACED.to_owned(), replaced);
        variables.extend(server_variables(command, &settings, &env)?);
    } else {
        // `eval` reports a wrong setting itself, and the other commands use none.
        let identity = Identity::of(&env).or_else(|_| Identity::of(&Environment::default()))?;
        variables.extend(distribution::variables(&identity, &env));
        variables.insert("RELEASE_TMP".to_owned(), text(&tmp(&identity, &env)));
    }
    let exports = variables.iter().map(|(name, it)| format!("export {name}={}\n", quoted(it)));
    Ok(exports.chain(must_move.then(|| "cd /\n".to_owned())).collect())
}

/// Applies the setting `threads` to this process as the server will, and returns the number.
pub(crate) fn configure_threads(settings: &Settings) -> usize {
    threads::configure(settings.get("threads").integer().unwrap_or_default())
}

/// Sizes the virtual machine and glibc, which would both go by the host's processors.
fn thread_variables(count: usize, env: &Environment) -> Variables {
    // ERL_AFLAGS is read first, so any flag of the user's wins.
    let flags = format!("+S {count}:{count} {}", env.raw("ERL_AFLAGS"));
    let mut variables = Variables::from([("ERL_AFLAGS".to_owned(), flags)]);
    if env.raw("MALLOC_ARENA_MAX").is_empty() {
        variables.insert("MALLOC_ARENA_MAX".to_owned(), threads::within_memory(count).to_string());
    }
    variables
}

/// The variables that a server's virtual machine needs besides its settings.
fn server_variables(
    command: &str,
    settings: &Settings,
    env: &Environment,
) -> Result<Variables, String> {
    let identity = choose_identity(env)?;
    refuse_second(&identity)?;
    let mut tmp = tmp(&identity, env);
    if command.starts_with("daemon") {
        tmp = daemon::make_tmp(tmp, &identity, env)?;
    }
    let mut variables = distribution::variables(&identity, env);
    let mut options = variables.remove("ELIXIR_ERL_OPTIONS").unwrap_or_default();
    options += &format!(" {} {}", process::NODE_FLAG, identity.node);
    let mut set = |name: &str, value: &str| variables.insert(name.to_owned(), value.to_owned());

    let is_distributed = settings.is_distributed();
    let homes = distribution::homes(&identity, env, &tmp);
    let home = if is_distributed {
        distribution::store_cookie(&identity, env, homes)
    } else {
        // An earlier version may have put a store there: see `Environment::value` on `~`.
        homes.into_iter().find(|home| distribution::is_own_directory(home))
    };
    if !is_distributed || home.is_none() {
        set("RELEASE_DISTRIBUTION", "none");
    } else if let Some(port) = settings.get("distribution-port").integer::<u16>() {
        // Erlang would report this in a hundred lines.
        TcpListener::bind((if identity.is_local() { "127.0.0.1" } else { "0.0.0.0" }, port))
            .map_err(|why| {
                format!("cannot listen on FERRICSTORE_DISTRIBUTION_PORT {port}: {why}")
            })?;
        options += &format!(" -kernel inet_dist_listen_min {port} inet_dist_listen_max {port}");
    }
    // FerricStore.Config.Provider gives the user's HOME back once Erlang has read its cookie.
    let user_home = ["RELEASE_USER_HOME", "HOME"].map(|name| env.raw(name));
    let user_home = user_home.into_iter().find(|home| !home.is_empty());
    set("RELEASE_USER_HOME", user_home.unwrap_or_default());
    set("HOME", &home.map_or_else(|| user_home.unwrap_or("/").to_owned(), |home| text(&home)));

    // A bound scheduler keeps its core's caches warm, but has to wait if others use that core.
    // ERL_ZFLAGS is read after vm.args, and the user's own flags come last.
    let is_bound = match settings.get("bind-schedulers").text() {
        Some("auto") => cores::are_for_one_server(),
        choice => choice == Some("on"),
    };
    if is_bound {
        set("ERL_ZFLAGS", &format!("+stbt db {}", env.raw("ERL_ZFLAGS")));
    }
    set("ELIXIR_ERL_OPTIONS", &options);
    set("RELEASE_TMP", &text(&tmp));
    let socket = Os::prepare_socket(&socket::name(&identity.node));
    set("RELEASE_CONTROL_SOCKET", &socket.map_err(|why| format!("no control socket: {why}"))?);
    set(TOKEN, &random_secret().map_err(|why| format!("no random numbers: {why}"))?);
    Ok(variables)
}

/// A server is named after its port, and also after its address if another one has that name.
fn choose_identity(env: &Environment) -> Result<Identity, String> {
    let identity = Identity::of(env)?;
    let Some(with_address) = identity.with_address(env) else { return Ok(identity) };
    let is_free = |address: &_| TcpListener::bind((*address, identity.port)).is_ok();
    let is_apart = |other: Server| match other.env {
        Some(_) => other.is_on_other_addresses(env),
        None => specific_addresses(env).is_some_and(|addresses| addresses.iter().all(is_free)),
    };
    let needs_address = Server::named(&with_address.node).is_some()
        || Server::named(&identity.node).is_some_and(is_apart);
    Ok(if needs_address { with_address } else { identity })
}

/// Refuses to start a second node with the same name, which Erlang would report in a hundred lines.
fn refuse_second(identity: &Identity) -> Result<(), String> {
    let Some(server) = Server::named(&identity.node) else { return Ok(()) };
    let taken = match identity {
        Identity { is_named: true, node, .. } => format!("the node name {node}"),
        Identity { port: 0, .. } => {
            "the name for a server without ports (set FERRICSTORE_NODE_NAME)".to_owned()
        }
        Identity { port, .. } => format!("port {port}"),
    };
    let process = server.pid.map(|pid| format!(", process {pid}")).unwrap_or_default();
    Err(format!("{taken} is in use by another FerricStore{process}"))
}

/// The directory for the cookie and a daemon's log. Each server has its own by default.
fn tmp(identity: &Identity, env: &Environment) -> PathBuf {
    match env.raw("RELEASE_TMP") {
        "" => {
            let unnamed = identity.node.strip_prefix("ferricstore_").filter(|_| !identity.is_named);
            let name = unnamed.and_then(|it| it.strip_suffix("@127.0.0.1")).map(str::to_owned);
            let name = name.unwrap_or_else(|| identity.port.to_string());
            Path::new(env.raw("RELEASE_ROOT")).join("tmp").join(name)
        }
        given => std::path::absolute(given).unwrap_or_else(|_| given.into()),
    }
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

/// Shell code that prints a text and ends the script.
fn then_exit(text: &str) -> String {
    format!("printf %s {}\nexit 0\n", quoted(text))
}

pub(crate) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(variable: &str, value: &str) -> Environment {
        Environment::new([(format!("FERRICSTORE_{variable}"), value.to_owned())])
    }

    #[test]
    fn the_shell_receives_values_unchanged() {
        let value = "it's $HOME `x` \"y\"\\# z ";
        let arguments = ["--requirepass", value].map(str::to_owned);
        let script = script("eval", &arguments, environment("PORT", "\"07000\"\r")).expect("valid");
        let script = script + r#"printf '%s|%s' "$RELEASE_NODE" "$FERRICSTORE_PARAMETERS""#;
        let output =
            std::process::Command::new("sh").args(["-c", &script]).output().expect("a shell");
        let expected = format!("ferricstore_7000@127.0.0.1|requirepass {value}");
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected);
    }

    #[test]
    fn schedulers_and_arenas_follow_the_threads_unless_the_user_sets_them() {
        let variables = thread_variables(2, &Environment::default());
        assert_eq!([&variables["ERL_AFLAGS"], &variables["MALLOC_ARENA_MAX"]], ["+S 2:2 ", "2"]);
        let own = [("ERL_AFLAGS", "+S 1:1"), ("MALLOC_ARENA_MAX", "7")];
        let env = Environment::new(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(Vec::from_iter(thread_variables(2, &env).into_values()), ["+S 2:2 +S 1:1"]);
    }

    #[test]
    fn a_command_fails_only_on_the_settings_it_needs() {
        let works = |command, variable| script(command, &[], environment(variable, "?")).is_ok();
        assert!(!works("start", "DURABILITY") && works("eval", "DURABILITY"));
        assert!(works("eval", "PORT") && Identity::of(&environment("PORT", "?")).is_err());
        assert!(Identity::of(&environment("COOKIE_FILE", "?")).is_ok());
    }
}
