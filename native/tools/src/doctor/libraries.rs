//! The age of the HTTP library in the release that this program belongs to.

use super::finding::Finding;

/// Releases before this one are years old. `scripts/lib/libraries` asks Hex for at least this.
const MIN_VERSION: (u32, u32) = (2, 14);

/// Finds nothing outside a release.
pub(super) fn examine() -> Option<Finding> {
    let program = std::env::current_exe().ok()?;
    let libraries = std::fs::read_dir(program.parent()?.parent()?.join("lib")).ok()?;
    judge(libraries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()))
}

/// A release that was rebuilt in place keeps the folders of older versions, so the newest counts.
fn judge(folders: impl Iterator<Item = String>) -> Option<Finding> {
    let versions = folders.filter_map(|folder| {
        let version = folder.strip_prefix("cowboy-")?.to_owned();
        let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
        Some(((numbers.next()??, numbers.next()??), version))
    });
    let (numbers, version) = versions.max()?;
    Some(Finding::new("HTTP library", format!("Cowboy {version}")).advise_if(
        numbers < MIN_VERSION,
        "This version is outdated and lacks security fixes. Before you expose the health or HTTP\n\
         port, use the image or a package built by scripts/package.",
    ))
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity;
    use super::judge;

    #[test]
    fn only_an_old_cowboy_gets_a_warning() {
        let severity =
            |folders: &str| judge(folders.split(' ').map(str::to_owned)).map(|it| it.severity);
        assert_eq!(severity("cowlib-2.21.0 cowboy-2.8.0"), Some(Severity::Advice));
        assert_eq!(severity("cowboy-2.20.0 cowboy-2.8.0"), Some(Severity::Good));
        assert_eq!(severity("ranch-2.1.0"), None);
    }
}
