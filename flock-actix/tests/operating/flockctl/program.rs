//! Runs `flockctl`, with pipes or in a terminal.

use std::fs::File;
use std::io::{Read, Write};
use std::process::{Command, Output, Stdio};

use flock_actix::Flock;
use rustix::pty::{self, OpenptFlags};
use rustix::termios::{Winsize, tcsetwinsize};
use serde_json::Value;

use crate::fixtures::TOKEN;

/// The program with its environment.
#[derive(Clone, Default)]
pub(super) struct Ctl(Vec<(&'static str, String)>);

#[derive(Debug)]
pub(super) struct Run {
    pub(super) code: i32,
    pub(super) out: String,
    pub(super) err: String,
}

impl Run {
    pub(super) fn of(command: &mut Command) -> Self {
        command.output().unwrap().into()
    }
}

impl From<Output> for Run {
    fn from(output: Output) -> Self {
        let [out, err] =
            [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
        Self { code: output.status.code().unwrap(), out, err }
    }
}

impl Ctl {
    pub(super) fn of(nest: &Flock) -> Self {
        let url = format!("http://{}/", nest.http_address().unwrap());
        Self::default().with("FLOCK_URL", url).with("FLOCK_TOKEN", TOKEN)
    }

    pub(super) fn with(&self, name: &'static str, value: impl ToString) -> Self {
        Self([&self.0[..], &[(name, value.to_string())]].concat())
    }

    /// Spaces separate the arguments.
    pub(super) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_flockctl"));
        command.args(arguments.split(' ')).env_clear().envs(self.0.clone()).stdin(Stdio::null());
        command
    }

    pub(super) fn run(&self, arguments: &str) -> Run {
        Run::of(&mut self.command(arguments))
    }

    #[track_caller]
    pub(super) fn ok(&self, arguments: &str) -> String {
        let run = self.run(arguments);
        assert_eq!(run.code, 0, "{arguments}: {run:?}");
        run.out
    }

    #[track_caller]
    pub(super) fn json(&self, arguments: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{arguments} --json"))).unwrap()
    }

    /// Expects this exit code and these words on standard error, and returns all of that.
    #[track_caller]
    pub(super) fn fails(&self, arguments: &str, code: i32, words: &str) -> String {
        let run = self.run(arguments);
        assert!(run.code == code && run.err.contains(words), "{arguments}: {run:?}");
        run.err
    }

    #[track_caller]
    pub(super) fn until(&self, arguments: &str, wanted: impl Fn(&Run) -> bool) -> Run {
        flock_browser::poll(|| self.run(arguments), wanted)
    }

    /// Runs in a terminal of 80 columns, in which somebody has typed `typed`. Returns the exit code
    /// and all that the terminal has got.
    pub(super) fn in_terminal(&self, arguments: &str, typed: &str) -> (i32, String) {
        let screen = pty::openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        rustix::io::fcntl_setfd(&screen, rustix::io::FdFlags::CLOEXEC).unwrap();
        pty::grantpt(&screen).and_then(|()| pty::unlockpt(&screen)).unwrap();
        let path = pty::ptsname(&screen, Vec::new()).unwrap().into_string().unwrap();
        let open = || File::options().read(true).write(true).open(&path).unwrap();
        let input = open();
        tcsetwinsize(&input, Winsize { ws_row: 24, ws_col: 80, ws_xpixel: 0, ws_ypixel: 0 })
            .unwrap();
        let mut command = self.with("TERM", "xterm").command(arguments);
        let mut child = command.stdin(input).stdout(open()).stderr(open()).spawn().unwrap();
        drop(command);
        let (mut screen, mut shown) = (File::from(screen), Vec::new());
        let _ = screen.write_all(typed.as_bytes());
        // Linux reports the end with an error.
        let _ = screen.read_to_end(&mut shown);
        (child.wait().unwrap().code().unwrap(), String::from_utf8(shown).unwrap())
    }
}

/// The words of the first line that begins with these.
#[track_caller]
pub(super) fn row<'a>(text: &'a str, first: &str) -> Vec<&'a str> {
    let line = text.lines().find(|line| line.starts_with(first));
    line.unwrap_or_else(|| panic!("there is no {first} in:\n{text}")).split_whitespace().collect()
}
