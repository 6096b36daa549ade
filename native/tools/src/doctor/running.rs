//! The settings of the running server, which may come from arguments that `doctor` is not given.

use std::time::Duration;

use ferric_config::Environment;
use ferric_server::config::startup::{self, Effective};

use super::finding::{Finding, Severity};
use crate::instance::{Server, TOKEN};

const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_ANSWER_BYTES: usize = 4 << 10;

/// Continues as the server's user, which also makes the checks of files true for the server.
pub(super) fn assume_owner(server: &Server) -> Result<(), Finding> {
    let assumed = server.other_owner().and_then(|owner| owner.map_or(Ok(()), |it| it.assume()));
    assumed.map_err(|error| {
        Finding::new("running server", format!("cannot become its user: {error}"))
            .problem("Run this as the server's user.")
    })
}

/// The access settings in effect after CONFIG SET and ACL SETUSER. An earlier release does not
/// report them.
pub(super) fn current(server: &mut Server) -> Option<Effective> {
    let socket = server.socket.take()?;
    socket.set_timeout(TIMEOUT).ok()?;
    let answer = socket.ask(server.variable(TOKEN)?, &["access"], MAX_ANSWER_BYTES)?;
    let [login, protected, clients] = answer.split_whitespace().collect::<Vec<_>>()[..] else {
        return None;
    };
    Some(Effective {
        needs_login: login.parse().ok()?,
        protected_mode: protected.parse().ok()?,
        max_clients: clients.parse().ok()?,
    })
}

/// The variables to check: the running server's, unless `own` contradicts them or `is_complete`.
pub(super) fn choose(
    own: Environment,
    server: Option<Server>,
    (is_complete, current): (bool, Option<Effective>),
    findings: &mut Vec<Finding>,
) -> Environment {
    let Some(server) = server else { return own };
    let (Some(pid), Some(settings)) = (server.pid, server.settings()) else {
        findings.push(
            Finding::new("running server", "its settings are not readable, and are not checked")
                .advise("Run this as the server's user or as root."),
        );
        return own;
    };
    let differences = server.differences(&own);
    if differences.is_empty() && !is_complete {
        findings.push(Finding::new("running server", format!("checking process {pid}'s settings")));
        // The check of the TLS files runs the start script.
        let path = ("PATH".to_owned(), own.raw("PATH").to_owned());
        return Environment::new(settings.variables().chain([path]));
    }
    if !differences.is_empty() {
        let found = format!("process {pid} has other values for {}", differences.join(", "));
        let remedy = "The findings below apply to a start with the new values.";
        findings.push(Finding::new("running server", found).advise(remedy));
    }
    // A password that has not taken effect must not hide that the server is open.
    if let Ok(loaded) = startup::load(&settings)
        && let Some(effective) = current.or_else(|| startup::dry_run(&loaded).ok())
        && super::settings::access(&loaded, effective).severity == Severity::Problem
    {
        findings.push(
            Finding::new("running server", "protected mode is off, and it has no password")
                .problem("Restart it with FERRICSTORE_PASSWORD."),
        );
    }
    own
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(variables: &[(&str, &str)]) -> Environment {
        let variables = variables.iter().chain(&[("DATA_DIR", "/none")]);
        Environment::new(variables.map(|(name, it)| (format!("FERRICSTORE_{name}"), (*it).into())))
    }

    #[test]
    fn a_password_that_was_removed_at_run_time_is_reported() {
        let started = environment(&[("PASSWORD", "old")]);
        let server = Server { pid: Some(7), socket: None, env: Some(started.clone()) };
        let open = Effective { needs_login: false, protected_mode: false, max_clients: 1 };
        let mut findings = Vec::new();
        choose(started, Some(server), (true, Some(open)), &mut findings);
        assert!(matches!(&findings[..], [finding] if finding.severity == Severity::Problem));
    }

    #[test]
    fn an_open_server_is_reported_whatever_the_operators_shell_has() {
        let open = environment(&[("PROTECTED_MODE", "false")]);
        let server = || Some(Server { pid: Some(7), socket: None, env: Some(open.clone()) });
        let mut findings = Vec::new();
        let chosen = choose(environment(&[]), server(), (false, None), &mut findings);
        assert_eq!(chosen.raw("FERRICSTORE_PROTECTED_MODE"), "false");
        let chosen =
            choose(environment(&[("PASSWORD", "new")]), server(), (false, None), &mut findings);
        assert_eq!(chosen.raw("FERRICSTORE_PASSWORD"), "new");
        let severities: Vec<_> = findings.iter().map(|finding| finding.severity).collect();
        assert_eq!(severities, [Severity::Good, Severity::Advice, Severity::Problem]);
    }
}
