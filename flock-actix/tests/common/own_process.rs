//! Gives a test a process to itself.

use std::process::Command;

/// Returns true in the process that is to run the test. In the first process, starts that one
/// through the command `wrapper`, and returns false when it has passed.
pub(crate) fn is_own_process(wrapper: &[&str]) -> bool {
    const MARK: &str = "FLOCK_TESTS_OWN_PROCESS";
    if std::env::var_os(MARK).is_some() {
        return true;
    }
    let mut command = Command::new("env");
    command.args(wrapper).arg(std::env::current_exe().unwrap()).env(MARK, "1");
    command.args(["--include-ignored", "--exact", std::thread::current().name().unwrap()]);
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("1 passed"), "{text}");
    false
}
