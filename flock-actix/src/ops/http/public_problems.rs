//! Problems as `/ready` shows them. It needs no token, so it leaves out the names of birds, which may identify
//! users, and those of database hosts.

use flock_proto::Shown;

use crate::ops::monitor::health::Problem;

/// One line, with its line break.
pub(super) fn without_names(problem: &Problem) -> String {
    match problem {
        Problem::Blocked { .. } => "a worker thread is blocked; see the log\n".to_owned(),
        Problem::StoreFails { .. } => "the store fails; see the log\n".to_owned(),
        Problem::StoreNeedsAttention { .. } => {
            "the store needs attention; see the log\n".to_owned()
        }
        Problem::CommitsHeldUp { birds, .. } => {
            format!("birds whose commits are held up: {birds}; see the log\n")
        }
        Problem::MessagesLost { messages, .. } => {
            format!("messages that were lately lost: {messages}; see the log\n")
        }
        Problem::StateLost { states, .. } => {
            format!("states that were lately lost: {states}; see the log\n")
        }
        Problem::WorkLost { instances, .. } => {
            format!("instances whose work was lately cut off: {instances}; see the log\n")
        }
        Problem::NotHatched { species, .. } => {
            format!("birds of species {species} couldn't hatch; see the log\n")
        }
        Problem::FieldDropped { species, .. } => {
            format!("birds of species {species} drop a stored field; see `flockctl status`\n")
        }
        Problem::FieldKeptInReset { species, .. } | Problem::NotOpened { species, .. } => {
            format!(
                "birds of species {species} have unknown stored values; see `flockctl status`\n"
            )
        }
        Problem::ValueNotRead { .. } => {
            "this build can't read a value whole; see `flockctl status`\n".to_owned()
        }
        Problem::MessageNotRead { species, .. } => {
            format!(
                "birds of species {species} can't read a message whole; see `flockctl status`\n"
            )
        }
        Problem::LeftToOtherBuild { species, .. } => {
            format!(
                "this build can't read some birds of species {species}; see `flockctl status`\n"
            )
        }
        Problem::WorkFails { species, .. } => {
            format!("work of the species {species} keeps failing; see `flockctl failing`\n")
        }
        Problem::OutboxStalled { .. } => "outboxes are stalled; see `flockctl status`\n".to_owned(),
        Problem::InboxFails { rows, .. } => {
            format!("rows of the inbox that aren't delivered: {rows}; see `flockctl status`\n")
        }
        Problem::JobsFail { job_type, .. } => {
            format!("jobs of the type {job_type} don't succeed; see `flockctl status`\n")
        }
        Problem::JobsWait { species, .. } => {
            format!("jobs of the species {species} wait long to begin; see `flockctl status`\n")
        }
        Problem::UnknownStoredSpecies { species, .. } | Problem::BirdsWithoutId { species, .. } => {
            let species = Shown(species);
            format!("no call reaches some stored birds of the species {species}; see the log\n")
        }
        Problem::ViewNeedsAttention { view, .. } => {
            format!("the view {view} needs attention; see `flockctl status`\n")
        }
        Problem::BirdsFlagged { flag, species, .. } => {
            let species = Shown(species);
            format!(
                "birds of species {species} are flagged as {}; see `flockctl flagged`\n",
                flag.as_str()
            )
        }
        problem => format!("{problem}\n"),
    }
}

#[cfg(test)]
mod tests {
    use flock_proto::BirdName;

    use crate::ops::http::public_problems::*;

    #[test]
    fn a_stalled_outbox_names_neither_its_sender_nor_its_receiver() {
        let name = |text| BirdName::new(text).expect("a name");
        let problem = Problem::OutboxStalled {
            messages: 1,
            parked: 0,
            from: name("user-ada"),
            to: name("user-bob"),
            number: 1,
            why: "user-bob can't hatch".into(),
        };
        assert!(problem.to_string().contains("from user-ada to user-bob"));
        assert_eq!(without_names(&problem), "outboxes are stalled; see `flockctl status`\n");
    }
}
