//! Keeps a group that has been emptied or put back in time from serving other groups' slots: it
//! listens to them after a cold start, and keeps a reminder outside its data directory.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use ferric_runtime::thread;
use ferric_sharding::Reminder;

use super::record::lead_group;
use crate::base::clock::steady_ms;
use crate::node::groups::change_routes;
use crate::node::server::Server;
use crate::state::acl::File;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Call it before a leader serves. If no node of its group was running before, its store may be
/// empty or older than a split, and the other groups are about to say so. A node that has just
/// formed its cluster `is_new`, and listens from now on rather than from opening its store.
pub fn await_other_groups(server: &Server, is_new: bool) {
    // A cluster that is not finalized has no groups, and gets a new server at each failover.
    // `begin_leading` reports a record that cannot be read.
    if !server.forwards() || !server.node.router.is_returning() || lead_group(server).is_err() {
        return;
    }
    let sources = &server.groups().sources;
    let since_ms = if is_new { steady_ms() } else { sources.lock().listening_since_ms };
    let wait_ms = || sources.lock().knowledge.wait_ms(server.node_name());
    // The store fails when this node loses its leadership.
    while steady_ms() < since_ms + wait_ms() && server.engine().failure().is_none() {
        thread::sleep(POLL_INTERVAL);
    }
}

/// Reads this node's reminder, and keeps it in `directory` from now on. See
/// [`ferric_sharding::Knowledge::is_seeded`].
pub fn load_reminder(server: &Server, directory: &Path, is_seeded: bool) {
    let path = directory.join(format!("group-of-{}", server.node_name()));
    let reminder = match reminder_file(server, &path).read() {
        Ok(bytes) => Reminder::decode(&bytes, &data_directory(server)),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => {
            log::warn!("cannot read {}: {error}", path.display());
            None
        }
    };
    change_routes(server, |sources| {
        sources.reminder_path = Some(path);
        sources.knowledge.reminder = reminder;
        sources.knowledge.is_seeded = is_seeded;
        true
    });
}

fn reminder_file(server: &Server, path: &Path) -> File {
    File::new(server.node.settings.io().clone(), path.to_owned())
}

fn data_directory(server: &Server) -> String {
    let directory = server.node.settings.path().parent().unwrap_or(Path::new("."));
    let absolute = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    absolute.to_string_lossy().into_owned()
}

/// Brings the reminder up to date, or forgets one that the operator has deleted. A failure is
/// only logged, and not retried: many deployments have no place for the file.
pub(super) fn tend_reminder(server: &Server) {
    let sources = server.groups().sources.lock();
    let Some(path) = sources.reminder_path.clone() else { return };
    let before = sources.knowledge.reminder;
    let mut next = sources.knowledge.next_reminder(server.node_name());
    drop(sources);
    let file = reminder_file(server, &path);
    if next.is_some() && server.groups().routes.load().has_lost_group() && !file.exists() {
        log::warn!("{} has been deleted, so this node forgets its group", path.display());
        next = None;
    } else if next == before {
        return;
    } else if let Err(error) = write_reminder(server, &file, next) {
        log::warn!("cannot keep this node's group in {}: {error}", path.display());
    }
    change_routes(server, |sources| {
        sources.knowledge.reminder = next;
        true
    });
    server.review_leader(steady_ms());
}

fn write_reminder(server: &Server, file: &File, reminder: Option<Reminder>) -> std::io::Result<()> {
    let Some(reminder) = reminder else { return file.io().remove(file.path()) };
    file.path().parent().map_or(Ok(()), |directory| file.io().create_dir(directory))?;
    file.write(&reminder.encode(&data_directory(server)))
}
