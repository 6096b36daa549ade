//! Files in a data directory that are not part of the store: the server's files, and unknown files.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use ferric_engine::io::private;
use ferric_engine::tools::{CheckReport, CorruptRange, Impact, SalvageReport};
use ferric_server::sidecars::{NAMES, SETTINGS, STOPPED, USERS, verify as starts};

fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Verifies the server's files that the check has found, and adds a note for each unknown file.
pub(crate) fn verify(report: &mut CheckReport) {
    for file in &report.others {
        let Some(known) = NAMES.iter().find(|known| **known == name(file)) else { continue };
        let text = fs::read(file).map_err(|error| error.to_string());
        if let Err(why) = text.and_then(|text| starts(known, file, &text)) {
            let what = format!("the server cannot start with this file: {}", why.trim_end());
            report.refusal.get_or_insert_with(|| format!("{}: {what}", file.display()));
            let (file, impact) = (file.clone(), Impact::Store);
            report.corruptions.push(CorruptRange { file, offset: 0, len: 0, what, impact });
        }
    }
    note_unknown_files(&report.others, &mut report.notes);
}

/// Replaces corrupt users and settings files, so that the salvaged store in `out` can start.
/// Without any users file it would accept every client.
pub(crate) fn replace_corrupt(report: &mut SalvageReport, out: &Path) -> std::io::Result<()> {
    let is_damaged = |known| report.found.corruptions.iter().any(|it| name(&it.file) == known);
    let (has_lost_users, has_lost_settings) = (is_damaged(USERS), is_damaged(SETTINGS));
    let replace = |known, text: &str| {
        let path = out.join(known);
        let mut file = private::options(&path).create(true).truncate(true).open(&path)?;
        file.write_all(text.as_bytes())?;
        file.sync_all().and_then(|()| fs::File::open(out)?.sync_all())
    };
    if has_lost_users {
        replace(USERS, "user default on resetpass ~* &* +@all\n")?;
        let remedy = "nobody can log in until you set FERRICSTORE_PASSWORD or restore the file";
        report.lost_files.push(format!("{USERS}: {remedy}"));
    }
    if has_lost_settings {
        replace(SETTINGS, "")?;
        report.lost_files.push(format!("{SETTINGS}: repeat what CONFIG REWRITE had saved"));
    }
    Ok(())
}

/// Adds a note for each file that belongs to neither the store nor the server.
pub(crate) fn note_unknown_files(others: &[PathBuf], notes: &mut Vec<String>) {
    let unknown = others
        .iter()
        .map(|file| name(file))
        .filter(|name| !NAMES.contains(&&**name) && name != STOPPED);
    notes.extend(unknown.map(|name| format!("{name}: not part of a store")));
}

#[cfg(test)]
mod tests {
    use ferric_test_support::TempDir;

    use super::*;

    #[test]
    fn salvage_with_lost_users_requires_a_login_and_is_incomplete() {
        let (out, mut report) = (TempDir::new(), SalvageReport::default());
        for known in [USERS, SETTINGS] {
            let (file, what, impact) = (known.into(), "missing".into(), Impact::Store);
            report.found.corruptions.push(CorruptRange { file, offset: 0, len: 0, what, impact });
        }
        replace_corrupt(&mut report, out.path()).expect("written");
        assert!(!report.is_complete());
        let variables = [("FERRICSTORE_DATA_DIR".to_owned(), out.path().display().to_string())];
        let settings = ferric_config::Settings::load(&ferric_config::Environment::new(variables));
        let started = ferric_server::config::startup::dry_run(&settings.expect("valid"));
        assert!(started.expect("it starts").needs_login);
    }
}
