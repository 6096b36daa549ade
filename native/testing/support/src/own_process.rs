//! For tests of state that the whole process shares. `cargo test` runs all tests in one process.

use std::process::Command;

const VARIABLE: &str = "FERRIC_TEST_OWN_PROCESS";

/// Runs `body` in a process in which only the calling test runs. `name` is that test's full path.
///
/// # Panics
/// It has failed there, or there is no such test.
pub fn in_own_process(name: &str, body: impl FnOnce()) {
    if std::env::var_os(VARIABLE).is_some() {
        return body();
    }
    let mut test = Command::new(std::env::current_exe().expect("this program has a path"));
    let output = test.args(["--exact", name]).env(VARIABLE, "1").output().expect("it starts");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && report.contains(" 1 passed"), "{report}");
}
