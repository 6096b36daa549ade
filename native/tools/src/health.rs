//! `health`: asks the server of this machine whether it is ready.

use std::ffi::OsString;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use ferric_config::{Environment, table};

use crate::instance::{self, Identity, Server};
use crate::{EXIT_OK, EXIT_PROBLEM, Outcome, control, print, variables};

pub(crate) const HELP: &str = "\
health [FILE] [--NAME VALUE...]...

Prints whether the local server is ready, as /health/ready does. It needs no health port. The
server is found through its environment variables, or through the arguments it was started with.

Exit status: 0 = ready, 1 = not ready.
";

const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: u64 = 1 << 20;

/// Runs the command and returns its exit status.
pub(crate) fn run(args: &[OsString]) -> Outcome<u8> {
    let args: Vec<String> = args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let (env, server) = control::locate(&args)?;
    let port = env.value(table::get("health-port"))?.integer().unwrap_or_default();
    // The health port of the variables may belong to another server than the one an option selects.
    let is_selected = port == 0
        || control::has_option(&args, &control::ADDRESS_OPTIONS)
            && !control::has_option(&args, &["--health-port"]);
    let server = server.filter(|server| is_selected || !names_another_address(&env, server));
    match server.map(|server| server.socket) {
        Some(Some(socket)) => {
            socket.set_timeout(TIMEOUT)?;
            let exit = socket.run("", &["health"])?;
            if exit.message.is_empty() { Ok(exit.status) } else { Err(exit.message.into()) }
        }
        Some(None) if port == 0 => Err("the server has not opened its control socket".into()),
        None if is_selected => Err(instance::missing(&Identity::of(&env)?).into()),
        _ => over_http(&env, port),
    }
}

/// A health port alone is enough to address a server, and may belong to another server than the one
/// found.
fn names_another_address(env: &Environment, server: &Server) -> bool {
    let address = ["FERRICSTORE_HEALTH_PORT", "FERRICSTORE_HEALTH_BIND", "FERRICSTORE_BIND"];
    server.differences(env).iter().any(|name| address.contains(&&**name))
}

/// This also reaches a server of an older release.
fn over_http(env: &Environment, port: u16) -> Outcome<u8> {
    let host = variables::own_host(env, &["health-bind", "bind"])?;
    let answer = ask(&host, port, "/health/ready")
        .map_err(|error| format!("cannot reach {host}:{port}: {error}"))?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("the response is not HTTP")?;
    Ok(print(body, if head.split(' ').nth(1) == Some("200") { EXIT_OK } else { EXIT_PROBLEM }))
}

pub(crate) fn ask(host: &str, port: u16, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect((host, port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    std::io::read_to_string(stream.take(MAX_RESPONSE_BYTES))
}
