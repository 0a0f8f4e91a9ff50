//! Combines the problems of all nests, so that an operator reads of each cause once.

use flock_proto::NestName;

use crate::base::collections::SortedSet;
use crate::base::documents::nests::Cause;
use crate::base::error::advice::Advice;
use crate::ops::inspector::symptom::Symptom;

/// A problem with all nests that have it. Its example and its error are those of the first.
struct MergedProblem<'a> {
    nests: SortedSet<&'a NestName>,
    symptom: Symptom,
}

/// The field `causes` of `/api/cluster`.
pub(super) fn document(symptoms: &[(&NestName, Symptom)]) -> Vec<Cause> {
    let all = merged(symptoms);
    let cause_of = |effect: &MergedProblem<'_>| {
        let mut topics = effect.symptom.explained_by.iter();
        topics.find_map(|topic| all.iter().position(|other| other.symptom.topic == *topic))
    };
    let causes = all.iter().enumerate().filter(|(_, problem)| cause_of(problem).is_none());
    let causes = causes.map(|(at, MergedProblem { nests, symptom })| {
        let effects = all.iter().filter(|problem| cause_of(problem) == Some(at));
        let effects: Vec<_> = effects.map(|effect| effect.symptom.wording.advice().text).collect();
        let Advice { text, error } = symptom.wording.advice();
        let nests = nests.iter().map(ToString::to_string).collect();
        Cause { kind: symptom.topic.kind, nests, text, error, effects }
    });
    causes.collect()
}

fn merged<'a>(symptoms: &[(&'a NestName, Symptom)]) -> Vec<MergedProblem<'a>> {
    let mut all = Vec::<MergedProblem<'a>>::new();
    for (nest, symptom) in symptoms {
        match all.iter_mut().find(|known| known.symptom.topic == symptom.topic) {
            Some(shared) => {
                shared.nests.insert(nest);
                shared.symptom.wording.merge(&symptom.wording);
                shared.symptom.explained_by.retain(|topic| symptom.explained_by.contains(topic));
            }
            None => all.push(MergedProblem {
                nests: SortedSet::from_iter([*nest]),
                symptom: symptom.clone(),
            }),
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::ops::inspector::causes::*;
    use crate::ops::monitor::health::Problem;

    /// Each symptom is that of another nest.
    fn causes(symptoms: [Symptom; 3]) -> Vec<Value> {
        let nests = ["a", "b", "c"].map(|name| NestName::new(name).expect("a name"));
        let all: Vec<_> = nests.iter().zip(symptoms).collect();
        serde_json::from_value(json!(document(&all))).expect("a list")
    }

    fn fail(job_type: &'static str) -> Symptom {
        Symptom::of(&Problem::JobsFail { job_type, attempts: 3, error: "429".into() })
    }

    fn wait(job_type: &str) -> Symptom {
        let job_type = Some(job_type.into());
        Symptom::of(&Problem::JobsWait {
            species: "user",
            birds: 1,
            example: String::new(),
            job_type,
        })
    }

    #[test]
    fn each_type_of_job_is_a_cause_of_its_own() {
        let all = causes([fail("Mail"), fail("Charge"), fail("Mail")]);
        assert_eq!(json!([all[0]["nests"], all[1]["nests"]]), json!([["a", "c"], ["b"]]));
    }

    #[test]
    fn a_problem_is_an_effect_only_if_its_cause_explains_it_on_all_nests() {
        let all = causes([wait("Mail"), wait("Mail"), fail("Mail")]);
        assert!(all.len() == 1 && all[0]["effects"].to_string().contains("in 2 birds"), "{all:?}");
        assert_eq!(causes([wait("Mail"), wait("Charge"), fail("Mail")]).len(), 2);
    }

    #[test]
    fn a_shared_problem_has_the_error_of_the_first_nest() {
        let fails = |why: &str| Symptom::of(&Problem::StoreFails { why: why.into() });
        let all = causes(["refused", "timed out", "reset"].map(fails));
        assert_eq!(json!([all[0]["nests"], all[0]["error"]]), json!([["a", "b", "c"], "refused"]));
    }
}
