//! Three processes, each in a network namespace and with one client. Most faults hit the nest of the server actor.

use anyhow::{Context as _, Result, ensure};
use flock_tests::{Network, allowed};
use harness::{PATIENCE, Process, retry};
use serde_json::Value;

use crate::client::{Client, port_of, talk};

const PROGRAM: &str = env!("CARGO_BIN_EXE_rooms");

/// Each host has all ports to itself.
const NEST_PORT: u16 = 7100;
const PAGE_PORT: u16 = 7200;

struct Host {
    number: u8,
    client: Client,
    process: Process,
}

impl Host {
    fn start(network: &Network, number: u8) -> Self {
        let name = ["ada", "bob", "eve"][usize::from(number)];
        let address = |host| format!("{}:{NEST_PORT}", network.address(host));
        let mut command = network.command(number, PROGRAM);
        command.arg("127.0.0.1:0").envs([
            ("FLOCK_NEST", number.to_string()),
            ("FLOCK_BIND", address(number)),
            ("FLOCK_SEEDS", [0, 1, 2].map(address).join(",")),
            ("FLOCK_INSECURE", "true".into()),
            ("FLOCK_PAGE", format!("127.0.0.1:{PAGE_PORT}")),
        ]);
        let mut process = Process::start(&mut command).unwrap();
        let port = port_of(&process.next_line(PATIENCE).unwrap());
        Self { number, client: Client::enter(network.command(number, "bash"), port, name), process }
    }

    /// The host that runs the server actor, as this one sees it.
    fn owner(&self, network: &Network) -> Result<u8> {
        let request = r"GET /api/birds HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n";
        let script =
            format!("exec 3<>/dev/tcp/127.0.0.1/{PAGE_PORT}; printf '{request}' >&3; cat <&3");
        let answer = network.command(self.number, "bash").args(["-c", &script]).output()?;
        let answer = String::from_utf8(answer.stdout)?;
        let list: Value =
            serde_json::from_str(answer.split_once("\r\n\r\n").context("no body")?.1)?;
        Ok(list["birds"][0]["nest"].as_str().context(answer.clone())?.parse()?)
    }

    fn waits_until_it_is_the_owner(&self, network: &Network) {
        retry(|| {
            ensure!(self.owner(network)? == self.number, "another nest runs the server");
            Ok(())
        })
        .unwrap();
    }
}

/// Lets one client talk all through `change`, and checks that neither loses a line.
fn without_loss<T: Send>(
    what: &str,
    hosts: [&mut Host; 2],
    change: impl FnOnce() -> T + Send,
) -> T {
    let mut lines = Vec::new();
    let result = std::thread::scope(|threads| {
        let change = threads.spawn(change);
        while !change.is_finished() {
            lines.push(hosts[0].client.say(&format!("{what} {}", lines.len())));
            hosts[1].client.hears_once(&lines[lines.len() - 1..]);
        }
        change.join().unwrap()
    });
    for host in hosts {
        assert_eq!(host.client.hears_once(&lines), lines);
    }
    println!("{what}: none of {} lines was lost", lines.len());
    result
}

#[test]
fn clients_keep_talking_through_a_leave_a_join_a_freeze_a_partition_and_a_kill() {
    if !allowed() {
        return;
    }
    let network = &Network::of(PROGRAM, 3);
    let mut hosts = [0, 1, 2].map(|number| Host::start(network, number));
    talk("start", &mut hosts.each_mut().map(|host| &mut host.client));
    let number = retry(|| hosts[2].owner(network)).unwrap();
    hosts.rotate_left(number.into());
    let [owner, mut second, mut third] = hosts;

    without_loss("leave", [&mut second, &mut third], move || {
        owner.process.signal("TERM").unwrap();
        owner.process.ends(PATIENCE).unwrap();
    });
    let mut owner = without_loss("join", [&mut second, &mut third], || {
        let owner = Host::start(network, number);
        owner.waits_until_it_is_the_owner(network);
        owner
    });
    talk("joined", &mut [&mut owner.client, &mut second.client, &mut third.client]);

    owner.process.freeze().unwrap();
    talk("freeze", &mut [&mut second.client, &mut third.client]);
    owner.process.thaw().unwrap();
    talk("thaw", &mut [&mut owner.client, &mut second.client, &mut third.client]);

    owner.waits_until_it_is_the_owner(network);
    network.cut(number, second.number);
    network.cut(number, third.number);
    talk("majority", &mut [&mut second.client, &mut third.client]);
    talk("minority", &mut [&mut owner.client]);
    network.heal();
    talk("heal", &mut [&mut owner.client, &mut second.client, &mut third.client]);

    owner.waits_until_it_is_the_owner(network);
    network.cut(third.number, number);
    network.cut(third.number, second.number);
    talk("cut off from the server", &mut [&mut third.client]);
    talk("with the server", &mut [&mut owner.client, &mut second.client]);
    network.heal();
    talk("second heal", &mut [&mut owner.client, &mut second.client, &mut third.client]);

    owner.waits_until_it_is_the_owner(network);
    owner.process.kill();
    talk("kill", &mut [&mut second.client, &mut third.client]);
}
