//! What the server and this process have used so far. Both must run on this machine, under Linux.

use std::fs;

use anyhow::{Context as _, Result};
use tokio_postgres::Client;

const MICROS_PER_TICK: f64 = 10_000.0;

pub(super) struct Meters {
    pub(super) server_micros: f64,
    pub(super) own_micros: f64,
    pub(super) wal_bytes: f64,
}

struct Process {
    parent: u64,
    /// With the children that have ended.
    micros: f64,
}

impl Meters {
    pub(super) async fn read(db: &Client) -> Result<Self> {
        let sql = "SELECT pg_backend_pid()::text, (pg_current_wal_insert_lsn() - '0/0')::float8";
        let row = db.query_one(sql, &[]).await?;
        let server = Process::read(row.get(0))?.parent;
        let all = fs::read_dir("/proc")?.flatten().map(|entry| entry.file_name());
        let all = all.filter_map(|id| Process::read(id.to_str()?).ok());
        let children: f64 =
            all.filter(|process| process.parent == server).map(|process| process.micros).sum();
        Ok(Self {
            server_micros: children + Process::read(&server.to_string())?.micros,
            own_micros: Process::read("self")?.micros,
            wal_bytes: row.get(1),
        })
    }

    pub(super) fn for_each_since(&self, earlier: &Self, requests: f64) -> Self {
        Self {
            server_micros: (self.server_micros - earlier.server_micros) / requests,
            own_micros: (self.own_micros - earlier.own_micros) / requests,
            wal_bytes: (self.wal_bytes - earlier.wal_bytes) / requests,
        }
    }
}

impl Process {
    fn read(id: &str) -> Result<Self> {
        let stat = fs::read_to_string(format!("/proc/{id}/stat"))?;
        let fields: Vec<_> = stat.rsplit_once(") ").context("no name")?.1.split(' ').collect();
        let ticks =
            fields[11..15].iter().map(|field| field.parse::<f64>()).sum::<Result<f64, _>>()?;
        Ok(Self { parent: fields[1].parse()?, micros: ticks * MICROS_PER_TICK })
    }
}

pub(super) fn resident_mib() -> Result<f64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let kib = status.split_whitespace().skip_while(|word| *word != "VmRSS:").nth(1);
    Ok(kib.context("no VmRSS")?.parse::<f64>()? / 1024.0)
}
