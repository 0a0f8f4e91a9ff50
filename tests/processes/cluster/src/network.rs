//! An isolated test network that can drop packets and cut connections. Each host has its own
//! network namespace, and an extra namespace holds the bridge between them.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::nest::Nest;
use crate::protocol::Orders;

/// Each namespace's name starts with this prefix, followed by the id of the process that created
/// it.
const PREFIX: &str = "flocktest";
const PORT: u16 = 7100;

/// Whether this machine can run tests that need network namespaces. If not, prints the reason
/// directly to standard error, so that the test harness doesn't capture it.
///
/// # Panics
/// If `FLOCK_TESTS_REQUIRE` contains `netns` and the machine can't run these tests.
#[track_caller]
pub fn allowed() -> bool {
    let Err(why) = possible() else { return true };
    let required = std::env::var("FLOCK_TESTS_REQUIRE").unwrap_or_default();
    let required = required.split([',', ' ']).any(|word| word == "netns");
    assert!(!required, "network namespaces are required, but {why}");
    let test = std::thread::current().name().unwrap_or("a test").to_owned();
    let _ = writeln!(std::io::stderr(), "SKIPPED {test}: {why}");
    false
}

/// Checks that this machine supports all the network features that the tests need.
///
/// # Errors
/// The error says what is missing.
pub fn possible() -> Result<(), String> {
    Network::build(&[], 1)?.can_lose()
}

/// Network namespaces that are connected by a bridge. Dropping this value removes the namespaces,
/// so stop the nests that run in them first.
#[derive(Debug)]
pub struct Network {
    /// The command line that runs a nest.
    program: Vec<String>,
    prefix: String,
    hosts: u8,
}

impl Network {
    /// Creates a network with this many hosts, numbered from 0.
    #[track_caller]
    pub fn of(program: &str, hosts: u8) -> Self {
        Self::build(&[program], hosts).unwrap_or_else(|why| panic!("{why}"))
    }

    /// Like [`Self::of`], but returns an error if the network can't be created. `program` is the
    /// command line that runs a nest.
    pub fn build(program: &[&str], hosts: u8) -> Result<Self, String> {
        sweep();
        let prefix = format!("{PREFIX}-{}-{}", std::process::id(), serial());
        // From here on, an error drops `network`, which removes the namespaces created so far.
        let program = program.iter().map(|&word| word.into()).collect();
        let network = Self { program, prefix, hosts };
        let hub = network.hub();
        run(&format!("ip netns add {hub}"))?;
        run(&format!("ip -n {hub} link add hub type bridge"))?;
        run(&format!("ip -n {hub} link set hub up"))?;
        for host in 0..hosts {
            let (name, at) = (network.host(host), network.address(host));
            run(&format!("ip netns add {name}"))?;
            run(&format!("ip -n {hub} link add to{host} type veth peer name out netns {name}"))?;
            run(&format!("ip -n {hub} link set to{host} master hub up"))?;
            run(&format!("ip -n {name} addr add {at}/24 dev out"))?;
            run(&format!("ip -n {name} link set out up"))?;
            run(&format!("ip -n {name} link set lo up"))?;
        }
        Ok(network)
    }

    /// Checks that random packet loss can be configured.
    fn can_lose(&self) -> Result<(), String> {
        let host = self.host(0);
        let chance = "-m statistic --mode random --probability 0.5";
        run(&format!("ip netns exec {host} iptables -w -A INPUT {chance} -j DROP"))?;
        run(&format!("ip netns exec {host} iptables -w -F")).map(drop)
    }

    /// Starts a nest on this host, with all other hosts as seeds. The nest on host 0 is `nest-0`,
    /// and so on. If `first` is true, the nest gets no seeds and founds the flock.
    #[track_caller]
    pub fn nest(&self, host: u8, first: bool) -> Nest {
        let others = (0..self.hosts).filter(|&other| other != host && !first);
        let seeds = others.map(|other| format!("{}:{PORT}", self.address(other))).collect();
        let bind = format!("{}:{PORT}", self.address(host));
        let orders = Orders::on(format!("nest-{host}"), bind, seeds);
        let inside = self.host(host);
        let words = ["ip", "netns", "exec", &inside].into_iter();
        let words: Vec<&str> = words.chain(self.program.iter().map(String::as_str)).collect();
        Nest::start(&words, &orders)
    }

    /// Prepares to run any program on this host.
    pub fn command(&self, host: u8, program: &str) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.host(host), program]);
        command
    }

    /// Silently drops all packets from one host to another, but not in the other direction.
    #[track_caller]
    pub fn deafen(&self, from: u8, to: u8) {
        self.filter(to, &format!("-A INPUT -s {} -j DROP", self.address(from)));
    }

    /// Silently drops all packets between these two hosts.
    #[track_caller]
    pub fn cut(&self, one: u8, other: u8) {
        for (here, there) in [(one, other), (other, one)] {
            let there = self.address(there);
            self.filter(here, &format!("-A INPUT -s {there} -j DROP"));
            self.filter(here, &format!("-A OUTPUT -d {there} -j DROP"));
        }
    }

    /// Lists the open connections from host `from` to the nest on host `to`, by source port.
    #[track_caller]
    pub fn connections(&self, from: u8, to: u8) -> BTreeSet<u16> {
        let (host, to) = (self.host(from), self.address(to));
        let open = must(&format!(
            "ip netns exec {host} ss -Htn state established dst {to} dport = :{PORT}"
        ));
        // Each line has two queue lengths, then the local and the remote address.
        let ends = open.lines().filter_map(|line| line.split_whitespace().nth(2));
        ends.filter_map(|end| end.rsplit(':').next()?.parse().ok()).collect()
    }

    /// Silently drops all packets of these connections, like a firewall that has lost its state.
    #[track_caller]
    pub fn forget(&self, from: u8, to: u8, ports: &BTreeSet<u16>) {
        let to = self.address(to);
        for port in ports {
            self.filter(
                from,
                &format!("-A INPUT -p tcp -s {to} --sport {PORT} --dport {port} -j DROP"),
            );
            self.filter(
                from,
                &format!("-A OUTPUT -p tcp -d {to} --dport {PORT} --sport {port} -j DROP"),
            );
        }
    }

    /// Randomly drops this fraction (0 to 1) of the packets that arrive at any host.
    #[track_caller]
    pub fn lose(&self, part: f64) {
        for host in 0..self.hosts {
            let chance = format!("-m statistic --mode random --probability {part}");
            self.filter(host, &format!("-A INPUT {chance} -j DROP"));
        }
    }

    /// Number of packets dropped since [`Self::heal`] was last called.
    #[track_caller]
    pub fn lost(&self) -> u64 {
        let of = |host| {
            let host = self.host(host);
            let counted = must(&format!("ip netns exec {host} iptables -w -L -n -v -x"));
            // Each line begins with the number of packets that matched the rule.
            let rules = counted.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
            let drops = rules.filter(|words| words.get(2) == Some(&"DROP"));
            drops.filter_map(|words| words.first()?.parse::<u64>().ok()).sum::<u64>()
        };
        (0..self.hosts).map(of).sum()
    }

    /// Removes all rules that drop packets.
    #[track_caller]
    pub fn heal(&self) {
        for host in 0..self.hosts {
            self.filter(host, "-F");
        }
    }

    #[track_caller]
    fn filter(&self, host: u8, rule: &str) {
        must(&format!("ip netns exec {} iptables -w {rule}", self.host(host)));
    }

    fn host(&self, host: u8) -> String {
        format!("{}-{host}", self.prefix)
    }

    fn hub(&self) -> String {
        format!("{}-hub", self.prefix)
    }

    /// The IP address of a host.
    pub fn address(&self, host: u8) -> String {
        format!("10.77.0.{}", host + 1)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for host in 0..self.hosts {
            let _ = run(&format!("ip netns delete {}", self.host(host)));
        }
        let _ = run(&format!("ip netns delete {}", self.hub()));
    }
}

/// Removes namespaces left behind by killed test runs. A namespace is kept if the process that
/// created it is still running.
fn sweep() {
    let Ok(listed) = Command::new("ip").args(["netns", "list"]).output() else { return };
    for line in String::from_utf8_lossy(&listed.stdout).lines() {
        let name = line.split_whitespace().next().unwrap_or_default();
        let mut parts = name.split('-');
        let (Some(PREFIX), Some(process)) = (parts.next(), parts.next()) else { continue };
        if !Path::new("/proc").join(process).exists() {
            let _ = run(&format!("ip netns delete {name}"));
        }
    }
}

fn serial() -> u32 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

#[track_caller]
fn must(command: &str) -> String {
    run(command).unwrap_or_else(|why| panic!("{why}"))
}

/// Runs a command, and returns its standard output.
fn run(command: &str) -> Result<String, String> {
    let mut words = command.split_whitespace();
    let program = words.next().unwrap_or_default();
    let done = Command::new(program).args(words).output();
    let done = done.map_err(|e| format!("cannot run `{program}`: {e}"))?;
    if done.status.success() {
        return Ok(String::from_utf8_lossy(&done.stdout).into_owned());
    }
    let said = String::from_utf8_lossy(&done.stderr);
    Err(format!("`{command}` failed: {}", said.trim()))
}
