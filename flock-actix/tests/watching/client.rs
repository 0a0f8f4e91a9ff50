//! A blocking HTTP client, and external programs for tests.

use std::io::{BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use flock_actix::Flock;
use serde_json::Value;
use ureq::http::{Request, Response};

use crate::common::PATIENCE;

pub(crate) const TOKEN: &str = "0123456789abcdef";
pub(crate) const BEARER: (&str, &str) = ("authorization", "Bearer 0123456789abcdef");
pub(crate) const JSON: (&str, &str) = ("content-type", "application/json");

pub(crate) fn url(nest: &Flock, path: &str) -> String {
    format!("http://{}{path}", nest.http_address().expect("the nest serves HTTP"))
}

/// Sends a GET request, or a POST request if there is a body.
pub(crate) fn open(url: &str, headers: &[(&str, &str)], body: &str) -> Response<ureq::Body> {
    let config = ureq::config::Config::builder().http_status_as_error(false).proxy(None);
    let agent = config.timeout_global(Some(2 * PATIENCE)).build().new_agent();
    let request =
        headers.iter().fold(Request::get(url), |it, (name, value)| it.header(*name, *value));
    let response = match body {
        "" => agent.run(request.body(()).unwrap()),
        body => agent.run(request.method("POST").body(body).unwrap()),
    };
    response.unwrap_or_else(|error| panic!("{url}: {error}"))
}

pub(crate) fn fetch(url: &str, headers: &[(&str, &str)], body: &str) -> (u16, String) {
    let mut response = open(url, headers, body);
    (response.status().as_u16(), response.body_mut().read_to_string().unwrap())
}

pub(crate) fn api(nest: &Flock, path: &str) -> Value {
    serde_json::from_str(&fetch(&url(nest, &format!("/api/{path}")), &[BEARER], "").1).unwrap()
}

/// Repeats `read` until its result is `wanted`.
#[track_caller]
pub(crate) fn poll<T: std::fmt::Debug>(
    mut read: impl FnMut() -> T,
    wanted: impl Fn(&T) -> bool,
) -> T {
    let begun = Instant::now();
    loop {
        let seen = read();
        if wanted(&seen) {
            return seen;
        }
        assert!(begun.elapsed() < PATIENCE, "still {seen:#?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

pub(crate) fn is_installed(program: &str) -> bool {
    is_available(program, Command::new(program).arg("--version"))
}

/// Whether the command `trial` succeeds. Panics instead of returning false if `FLOCK_TESTS_REQUIRE`
/// names the program.
pub(crate) fn is_available(program: &str, trial: &mut Command) -> bool {
    let found = trial.output().is_ok_and(|it| it.status.success());
    if !found {
        let required = std::env::var("FLOCK_TESTS_REQUIRE").unwrap_or_default();
        assert!(!required.contains(program), "{program} is required, but isn't installed");
        // Write to stderr directly, because the test harness hides the output of `eprintln!`.
        let line = format!("SKIPPED a test: {program} isn't installed\n");
        std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).unwrap();
    }
    found
}

/// A server process. Dropping this value kills the process and its children.
pub(crate) struct Server {
    process: Child,
    pub(crate) url: String,
}

impl Server {
    /// Starts a server whose port is already open.
    pub(crate) fn at(mut command: Command, url: String) -> Self {
        Self { process: command.process_group(0).spawn().unwrap(), url }
    }

    /// Starts the server, and waits until it prints its port after the text `before_port`.
    pub(crate) fn start(mut command: Command, before_port: &str) -> Self {
        let (output, to) = std::io::pipe().unwrap();
        command.stdin(Stdio::null()).stdout(to.try_clone().unwrap()).stderr(to).process_group(0);
        let mut server = Self { process: command.spawn().unwrap(), url: String::new() };
        drop(command);
        let mut output = BufReader::new(output);
        let mut lines =
            output.by_ref().lines().map(Result::unwrap).inspect(|line| println!("{line}"));
        let port = lines.find_map(|line| {
            Some(line.split_once(before_port)?.1.trim_end_matches('.').to_owned())
        });
        server.url = format!("http://127.0.0.1:{}", port.expect("the server prints its port"));
        std::thread::spawn(move || std::io::copy(&mut output, &mut std::io::sink()));
        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ =
            Command::new("kill").args(["-KILL", "--", &format!("-{}", self.process.id())]).status();
        let _ = self.process.wait();
    }
}
