//! Starting or stopping many birds with one batch of requests.

use std::time::Duration;

use bytes::Bytes;

use crate::sim::world::{SPECIES, World};
use crate::{BirdName, Input, ReqId};

/// The timeout of each request in a batch.
const TIMEOUT: Duration = Duration::from_secs(5);

impl World {
    /// Starts all these birds with one batch from `host`.
    pub fn start_many(&mut self, host: usize, names: &[BirdName]) -> Vec<ReqId> {
        let deadline = self.local(host) + TIMEOUT;
        let mut reqs = Vec::new();
        let start = |name: &BirdName| {
            let req = self.ask(host, name);
            reqs.push(req);
            let args = Bytes::copy_from_slice(name.as_str().as_bytes()).into();
            let name = name.clone();
            Input::Start { req, name, species: SPECIES, args, or_get: false, deadline }
        };
        let all = names.iter().map(start).collect();
        self.feed(host, Input::Many(all));
        reqs
    }

    /// Stops all these birds with one batch from `host`.
    pub fn stop_many(&mut self, host: usize, names: &[BirdName]) -> Vec<ReqId> {
        let deadline = self.local(host) + TIMEOUT;
        let mut reqs = Vec::new();
        let stop = |name: &BirdName| {
            let req = self.ask(host, name);
            reqs.push(req);
            Input::Stop { req, name: name.clone(), deadline }
        };
        let all = names.iter().map(stop).collect();
        self.feed(host, Input::Many(all));
        reqs
    }

    /// Undoes all these start requests with one batch from `host`.
    pub fn undo_many(&mut self, host: usize, starts: &[(ReqId, BirdName)]) -> Vec<ReqId> {
        let deadline = self.local(host) + TIMEOUT;
        let mut reqs = Vec::new();
        let undo = |(start, name): &(ReqId, BirdName)| {
            self.facts.on_undo(name);
            self.checks.on_request(name);
            let req = self.next_req();
            reqs.push(req);
            Input::Undo { req, start: *start, name: name.clone(), deadline }
        };
        let all = starts.iter().map(undo).collect();
        self.feed(host, Input::Many(all));
        reqs
    }
}
