//! Reports the running server's live migration and its followers, if it has any.

use std::time::Duration;

use ferric_config::{Environment, table};

use super::finding::Finding;
use crate::client::{Connection, Endpoint, groups, text};
use crate::import::follow::Status;
use crate::{Outcome, variables};

const TIMEOUT: Duration = Duration::from_secs(2);
const FALLING_BEHIND: &str = "The data is falling behind. See docs/guides/live-migration.md.";

/// `env` has the server's own settings. There is no finding if logging in with them fails.
pub(super) fn examine(env: &Environment) -> Option<Vec<Finding>> {
    let (status, info) = ask(env).ok()??;
    let source = status.as_ref().map(of_source).or_else(|| {
        let error = info.lines().find_map(|it| it.strip_prefix("migration_error:"))?;
        let found = if error.is_empty() { "its status is unknown" } else { error };
        Some(Finding::new("migration", found).problem(FALLING_BEHIND))
    });
    Some(source.into_iter().chain(info.lines().filter_map(of_followers)).collect())
}

/// The finding for a line of INFO.
fn of_followers(line: &str) -> Option<Finding> {
    match line.split_once(':')? {
        ("absent_replicas", names) if !names.is_empty() => {
            Some(Finding::new("followers", format!("stopped or gone: {names}")).problem(
                "See INFO replication there. Forget a standby with FERRICSTORE.CONSUMER DEL, and a \
                 replica with CONFIG SET serve-replicas yes, which also allows overwriting the \
                 replicas that have restarted.",
            ))
        }
        (_, link) if link.contains(",state=stopped,") => Some(
            Finding::new("followers", link)
                .problem("It gets no writes. See docs/reference/replicas.md."),
        ),
        _ => None,
    }
}

fn of_source(status: &Status) -> Finding {
    let found = format!("from {}, {}", status.text("source"), status.line());
    let finding = Finding::new("migration", found);
    if status.number("partial") != 0 {
        finding.problem("The data is incomplete until the full sync has finished.")
    } else if status.text("state") == "stopped" || !status.text("error").is_empty() {
        finding.problem(FALLING_BEHIND)
    } else if status.number("exceeds_maxmemory") != 0 {
        finding.problem("The data exceeds maxmemory. Raise that before the takeover.")
    } else if !status.text("warning").is_empty() {
        finding.problem(&format!("Not ready for a promotion: {}.", status.text("warning")))
    } else {
        finding.advise("Clients cannot write until REPLICAOF NO ONE.")
    }
}

fn ask(env: &Environment) -> Outcome<Option<(Option<Status>, String)>> {
    let value = |name| env.value(table::get(name));
    let mut endpoint = Endpoint::default();
    match (value("unix-socket")?.text(), value("port")?.integer::<u16>()) {
        (_, Some(port @ 1..)) => {
            endpoint.take_address(&format!("[{}]:{port}", variables::own_host(env, &["bind"])?))?;
        }
        (Some(path), _) => endpoint.socket = Some(path.into()),
        _ => return Ok(None),
    }
    endpoint.password = value("password")?.text().map(Vec::from);
    endpoint.timeout = Some(TIMEOUT);
    let mut connection = Connection::open(&endpoint)?;
    connection.set_timeout(Some(TIMEOUT))?;
    let own = groups::list(&mut connection)?.into_iter().find(|group| group.is_own);
    own.map_or(Ok(()), |group| group.choose(&mut connection))?;
    let info = text(&connection.ask(&["INFO", "replication"])?).into();
    // Unlike INFO, this needs a leader.
    Ok(Some((Status::ask(&mut connection).unwrap_or(None), info)))
}
