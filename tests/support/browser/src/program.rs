//! External programs for tests.

use std::io::{BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use crate::poll;

/// Like [`is_available`], for a program that knows `--version`.
pub fn is_installed(program: &str) -> bool {
    is_available(program, Command::new(program).arg("--version"))
}

/// Whether the command `trial` succeeds. Panics instead of returning false if `FLOCK_TESTS_REQUIRE`
/// names the program.
pub fn is_available(program: &str, trial: &mut Command) -> bool {
    let found = trial.output().is_ok_and(|output| output.status.success());
    if !found {
        let required = std::env::var("FLOCK_TESTS_REQUIRE").unwrap_or_default();
        assert!(!required.contains(program), "{program} is required, but isn't installed");
        // Write to stderr directly, because the test harness hides the output of `eprintln!`.
        let line = format!("SKIPPED a test: {program} isn't installed\n");
        std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).unwrap();
    }
    found
}

/// Runs a command to its end, and checks that it has succeeded.
#[track_caller]
pub fn succeeds(command: &mut Command) {
    let output = command.output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{command:?}:\n{}", String::from_utf8_lossy(&text));
}

/// A server process. Dropping this value kills the process and its children.
#[derive(Debug)]
pub struct Server {
    process: Child,
    /// The URL of the server, without a path.
    pub url: String,
}

impl Server {
    /// Starts a server whose port is already open.
    pub fn at(mut command: Command, url: String) -> Self {
        Self { process: command.process_group(0).spawn().unwrap(), url }
    }

    /// Starts the server, and waits until it prints its port after the text `before_port`.
    pub fn start(command: Command, before_port: &str) -> Self {
        Self::try_start(command, before_port).expect("the server prints its port")
    }

    /// Like [`Self::start`], but returns `None` if the server exits before it prints its port.
    pub(crate) fn try_start(mut command: Command, before_port: &str) -> Option<Self> {
        let (output, to) = std::io::pipe().unwrap();
        command.stdin(Stdio::null()).stdout(to.try_clone().unwrap()).stderr(to).process_group(0);
        let mut server = Self { process: command.spawn().unwrap(), url: String::new() };
        drop(command);
        let mut output = BufReader::new(output);
        let mut lines =
            output.by_ref().lines().map(Result::unwrap).inspect(|line| println!("{line}"));
        let port = lines.find_map(|line| {
            Some(line.split_once(before_port)?.1.trim_end_matches('.').to_owned())
        })?;
        server.url = format!("http://127.0.0.1:{port}");
        std::thread::spawn(move || std::io::copy(&mut output, &mut std::io::sink()));
        Some(server)
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) {
        let id = self.process.id().to_string();
        assert!(Command::new("kill").args(["-TERM", &id]).status().unwrap().success());
    }

    /// Waits until the process has ended by itself, and checks that it has succeeded.
    #[track_caller]
    pub fn ends_well(mut self) {
        let status = poll(|| self.process.try_wait().unwrap(), Option::is_some);
        assert!(status.is_some_and(|status| status.success()), "{status:?}");
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ =
            Command::new("kill").args(["-KILL", "--", &format!("-{}", self.process.id())]).output();
        let _ = self.process.wait();
    }
}
