//! Counts the file handles of nests, and tells their links to each other from the rest.
//!
//! A nest dials a data link when one of its threads first needs it, and keeps it. Some malformed calls
//! are forwarded by threads that the honest client doesn't use, so an attack adds links. They are no
//! leak while both nests hold them open, and there is at most one for each pair of threads.

use std::collections::{BTreeMap, BTreeSet};
use std::{fs, io};

/// The file handles of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Handles {
    links: u64,
    others: u64,
}

/// The local and the remote port of a connection.
type Ports = (u16, u16);

impl Handles {
    /// Counts the handles of each nest. A connection to one of the `relay`'s ports is a link, too.
    pub(super) fn of(pids: &[u32], relay: &[u16]) -> io::Result<Vec<Self>> {
        let table = fs::read_to_string("/proc/net/tcp")?;
        let established: BTreeMap<_, _> = table.lines().filter_map(established).collect();
        let mut nests = Vec::new();
        for pid in pids {
            let files = fs::read_dir(format!("/proc/{pid}/fd"))?;
            let targets = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
            nests.push(targets.map(|target| established.get(target.to_str()?).copied()).collect());
        }
        Ok(Self::sort(&nests, relay))
    }

    fn sort(nests: &[Vec<Option<Ports>>], relay: &[u16]) -> Vec<Self> {
        let held: BTreeSet<_> = nests.iter().flatten().flatten().collect();
        let is_link =
            |&&(here, there): &&Ports| held.contains(&(there, here)) || relay.contains(&there);
        let counts = nests.iter().map(|files| {
            let links = files.iter().flatten().filter(is_link).collect::<BTreeSet<_>>().len();
            Self { links: links as u64, others: (files.len() - links) as u64 }
        });
        counts.collect()
    }

    /// How many handles a nest with this many peers and at most this many workers has leaked.
    pub(super) const fn leaked_since(self, before: Self, peers: u64, workers: u64) -> u64 {
        // The workers, the data thread and the client dial. The workers and the data thread accept.
        let each_way = (workers + 2) * (workers + 1);
        let surplus = self.links.saturating_sub(peers * (1 + 2 * each_way));
        self.others.saturating_sub(before.others) + surplus
    }
}

/// If this line of `/proc/net/tcp` is an established connection, returns its file's name and ports.
fn established(line: &str) -> Option<(String, Ports)> {
    let fields: Vec<_> = line.split_whitespace().collect();
    let [_, here, there, "01", _, _, _, _, _, inode, ..] = fields[..] else { return None };
    let port = |address: &str| u16::from_str_radix(address.split_once(':')?.1, 16).ok();
    Some((format!("socket:[{inode}]"), (port(here)?, port(there)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_new_handle_is_a_leak_but_a_limited_number_of_links() {
        let leaked = |files: Vec<Option<Ports>>| {
            let peer = (100..200).map(|port| Some((2, port))).collect();
            let none = Handles { links: 0, others: 0 };
            Handles::sort(&[files, peer], &[9])[0].leaked_since(none, 1, 1)
        };
        assert_eq!(leaked(vec![Some((100, 2)), Some((101, 9))]), 0);
        assert_eq!(leaked(vec![None]), 1, "a file, or a socket that its peer has closed");
        assert_eq!(leaked(vec![Some((1, 500))]), 1, "a stranger's connection");
        assert_eq!(leaked(vec![Some((100, 2)); 2]), 1, "a second handle to a link");
        assert_eq!(leaked((100..120).map(|port| Some((port, 2))).collect()), 7);
    }
}
