//! A client that starts, calls, stops and deletes a bird again and again, each time through a random
//! nest. It has the name to itself, so it knows what each answer must be.

use std::time::Duration;

use flock_workloads::queries::Known;
use flock_workloads::tenants::{Letting, Told};
use rand::RngExt as _;
use rand::rngs::Xoshiro256PlusPlus;

use crate::cluster::{Cluster, PLACES};
use crate::protocol::Order;

/// A hatch takes most of a round, so that a kill usually hits one.
const HATCH: Duration = Duration::from_millis(400);

/// All that was asked about one name, in order. Only the last request may have failed.
#[derive(Debug)]
pub(crate) struct Tenancy {
    pub(crate) name: String,
    pub(crate) steps: Vec<(Letting, Told)>,
    /// How many further calls found no bird while the flock was split, and were repeated.
    pub(crate) missed: u64,
}

impl Tenancy {
    /// Goes on until `is_over`, or until a request fails, because that may still take effect.
    /// Calls `query` after each answer, with the place of a random nest.
    pub(crate) fn run(
        cluster: &Cluster,
        name: String,
        random: &mut Xoshiro256PlusPlus,
        is_over: impl Fn() -> bool,
        is_split: impl Fn() -> bool,
        query: impl Fn(usize, &Known),
    ) -> Self {
        let (mut steps, mut next) = (Vec::new(), Letting::Start(Duration::ZERO));
        let mut missed = 0;
        while !is_over() {
            let was_split = is_split();
            let nest = cluster.nest(random.random_range(0..PLACES.len()));
            let Ok(pending) = nest.begin(&Order::Let(name.clone(), next)) else {
                std::thread::sleep(Duration::from_millis(20));
                continue;
            };
            let told = pending.wait().unwrap_or_else(|why| Told::Failed(why.to_string()));
            // One side of a partition may miss a bird. One that is lost is still missing afterwards.
            if told == Told::NoSuchBird && (was_split || is_split()) {
                missed += 1;
                std::thread::sleep(HATCH);
                continue;
            }
            steps.push((next, told.clone()));
            if matches!(told, Told::Done | Told::List(_)) {
                query(random.random_range(0..PLACES.len()), &known(&name, &steps));
            }
            next = match (next, told) {
                (Letting::Start(_), Told::Done) | (Letting::Call(_), Told::Failed(_)) => {
                    Letting::Call(steps.len() as u64)
                }
                (_, Told::List(_)) if random.random() => Letting::Stop,
                (_, Told::List(_)) => Letting::Delete,
                (_, Told::Done) => Letting::Start(HATCH),
                _ => break,
            };
        }
        Self { name, steps, missed }
    }

    /// Describes the first answer that contradicts an earlier one.
    pub(crate) fn contradiction(&self) -> Option<String> {
        let (mut kept, mut erased) = (Vec::new(), Vec::new());
        let wrong = self.steps.iter().position(|step| match step {
            (Letting::Delete, Told::Done) => {
                erased.append(&mut kept);
                false
            }
            (Letting::Call(number), Told::List(list)) => {
                !list.starts_with(&std::mem::replace(&mut kept, list.clone()))
                    || list.iter().any(|stored| erased.contains(stored))
                    || list.iter().filter(|stored| *stored == number).count() != 2
            }
            (_, told) => *told == Told::NoSuchBird,
        })?;
        Some(format!("{}: {:?}", self.name, &self.steps[wrong.saturating_sub(4)..=wrong]))
    }

    /// How often the name got a new bird after this kind of end.
    pub(crate) fn starts_after(&self, end: Letting) -> u64 {
        self.steps.windows(2).filter(|pair| pair[0].0 == end && pair[1].1 == Told::Done).count()
            as u64
    }
}

/// The last list since the last deletion, and the last one before it.
fn known(name: &str, steps: &[(Letting, Told)]) -> Known {
    let (mut kept, mut erased) = (Vec::new(), Vec::new());
    for step in steps {
        match step {
            (Letting::Delete, Told::Done) => erased = std::mem::take(&mut kept),
            (_, Told::List(list)) => kept.clone_from(list),
            _ => {}
        }
    }
    Known::Tenant { name: name.into(), kept, erased }
}

#[cfg(test)]
mod tests {
    use crate::landlord::*;

    #[test]
    fn the_next_bird_exists_and_has_the_state_of_a_stopped_one_but_not_of_a_deleted_one() {
        let is_right = |end, told| {
            let steps = vec![
                (Letting::Call(1), Told::List(vec![1, 1])),
                (end, Told::Done),
                (Letting::Start(HATCH), Told::Done),
                (Letting::Call(2), told),
            ];
            Tenancy { name: "tenant".into(), steps, missed: 0 }.contradiction().is_none()
        };
        let after = |end| {
            [vec![1, 1, 2, 2], vec![2, 2], vec![2]].map(|list| is_right(end, Told::List(list)))
        };
        assert_eq!(after(Letting::Stop), [true, false, false]);
        assert_eq!(after(Letting::Delete), [false, true, false]);
        assert!(!is_right(Letting::Stop, Told::NoSuchBird));
    }
}
