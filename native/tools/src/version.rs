//! The version and commit of the release that this program belongs to.

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The output of `--version`.
pub(crate) fn line() -> String {
    format!("ferricstore {VERSION} (commit {})\n", commit().as_deref().unwrap_or("unknown"))
}

/// Mix records the commit in a file, so that a new commit does not rebuild this program. There is
/// no such file outside a release.
fn commit() -> Option<String> {
    let program = std::env::current_exe().ok()?;
    let file = program.parent()?.parent()?.join(format!("lib/ferricstore-{VERSION}/priv/COMMIT"));
    Some(std::fs::read_to_string(file).ok()?.trim().to_owned())
}
