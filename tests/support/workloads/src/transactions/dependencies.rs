//! The graph of what must come before what, and the search for a cycle in it.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Node {
    Operation(u64),
    /// A time at which an answer arrived. A chain of these avoids an edge for each pair of operations.
    Moment(u64),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Edge {
    WriteWrite,
    WriteRead,
    ReadWrite,
    RealTime,
}

#[derive(Default)]
pub(super) struct Dependencies(BTreeMap<Node, Vec<(Edge, Node)>>);

impl Dependencies {
    pub(super) fn add(&mut self, earlier: Node, edge: Edge, later: Node) {
        if earlier != later {
            self.0.entry(earlier).or_default().push((edge, later));
        }
    }

    /// Describes a cycle, if there is one. The search has its own stack, because paths are long.
    pub(super) fn cycle(mut self) -> Option<String> {
        while let Some(&start) = self.0.keys().next() {
            let mut path: Vec<(Node, Edge)> = Vec::new();
            let mut on_path = BTreeSet::from([start]);
            let mut node = start;
            loop {
                if let Some((edge, next)) = self.0.get_mut(&node).and_then(Vec::pop) {
                    path.push((node, edge));
                    if !on_path.insert(next) {
                        return Some(describe(path.into_iter().skip_while(|step| step.0 != next)));
                    }
                    node = next;
                } else {
                    self.0.remove(&node);
                    on_path.remove(&node);
                    let Some((previous, _)) = path.pop() else { break };
                    node = previous;
                }
            }
        }
        None
    }
}

fn describe(cycle: impl Iterator<Item = (Node, Edge)>) -> String {
    let steps = cycle.filter_map(|(node, edge)| match node {
        Node::Operation(id) => Some(format!("{id} -{edge:?}-> ")),
        Node::Moment(_) => None,
    });
    steps.chain(["the first".into()]).collect()
}
