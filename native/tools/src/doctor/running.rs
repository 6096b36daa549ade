//! The settings of the running server, which may come from arguments that `doctor` is not given.

use ferric_config::Environment;
use ferric_server::config::startup;

use super::finding::{Finding, Verdict};
use crate::instance::Server;

/// The variables to check: the running server's, unless `own` contradicts them or `is_complete`.
pub(super) fn choose(
    own: Environment,
    server: Option<Server>,
    is_complete: bool,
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
        && let Ok(effective) = startup::dry_run(&loaded)
        && super::settings::access(&loaded, effective).verdict == Verdict::Problem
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
    fn an_open_server_is_reported_whatever_the_operators_shell_has() {
        let open = environment(&[("PROTECTED_MODE", "false")]);
        let server = || Some(Server { pid: Some(7), socket: None, env: Some(open.clone()) });
        let mut findings = Vec::new();
        let chosen = choose(environment(&[]), server(), false, &mut findings);
        assert_eq!(chosen.raw("FERRICSTORE_PROTECTED_MODE"), "false");
        let chosen = choose(environment(&[("PASSWORD", "new")]), server(), false, &mut findings);
        assert_eq!(chosen.raw("FERRICSTORE_PASSWORD"), "new");
        let verdicts: Vec<_> = findings.iter().map(|finding| finding.verdict).collect();
        assert_eq!(verdicts, [Verdict::Good, Verdict::Advice, Verdict::Problem]);
    }
}
