//! Whether a backup job that was written for Redis would get current data.

use std::path::Path;

use ferric_config::Settings;
use ferric_server::export::RedisFiles;

use super::finding::Finding;

const SUBJECT: &str = "backup jobs";

pub(super) fn examine(settings: &Settings) -> Vec<Finding> {
    let data_dir = settings.get("data-dir").text().unwrap_or_default();
    // The check of the settings has reported such an error.
    let Ok(files) = RedisFiles::new(data_dir, &settings.parameters) else { return Vec::new() };
    let written = files.written().map(|path| {
        let finding = Finding::new(SUBJECT, format!("SAVE and BGSAVE write {}", path.display()));
        match path.parent().is_some_and(|dir| dir.is_dir() || Path::new(data_dir).starts_with(dir))
        {
            true => finding,
            false => finding.problem("Its directory does not exist. Create it."),
        }
    });
    let stale = |warning| Finding::new(SUBJECT, warning).advise("See docs/operations/backup.md.");
    written.into_iter().chain(files.warnings().map(stale)).collect()
}
