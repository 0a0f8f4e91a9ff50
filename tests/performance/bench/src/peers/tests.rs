use super::*;

fn row(name: &str, rates: &[f64]) -> Row {
    let rounds = rates.iter().map(|&rate| Measured { rate, ..Measured::default() }).collect();
    Row { name: name.to_owned(), is_flock: name.starts_with("flock"), rounds }
}

fn passes(rows: &[Row]) -> bool {
    let mut figures = Figures::default();
    results::add(&mut figures, &Scene { reference: 2.0, ..SCENES[0] }, rows);
    figures.into_report().is_as_promised()
}

#[test]
fn the_reference_ratio_applies_to_the_fastest_other_library() {
    let with = |fast| passes(&[row("flock", &[600.0]), row("slow", &[10.0]), row("fast", &[fast])]);
    assert!(with(300.0));
    assert!(!with(600.0));
    assert!(!passes(&[row("flock", &[600.0]), row("gone", &[])]), "there is no other library");
}

#[test]
fn a_library_that_has_failed_breaks_a_promise() {
    let guest = Guest { name: "other".to_owned(), pair: Err(anyhow::anyhow!("it can't be built")) };
    let mut report = Report::default();
    guest.report_failure(&mut report);
    assert!(!report.is_as_promised());
}

#[test]
fn a_lost_message_of_flock_breaks_a_promise_and_one_of_another_library_does_not() {
    let with_a_loss_in = |at: usize| {
        let mut rows = [row("flock", &[600.0]), row("slow", &[10.0])];
        rows[at].rounds[0].failed = 1;
        passes(&rows)
    };
    assert!(!with_a_loss_in(0));
    assert!(with_a_loss_in(1));
}

#[test]
fn ratios_are_those_of_each_round_and_not_of_the_medians() {
    // The machine is three times as fast in the second round, for both libraries.
    let flock = row("flock", &[80.0, 300.0, 120.0]);
    let other = row("other", &[20.0, 60.0, 20.0]);
    assert_eq!(results::ratio(&flock, &other), 5.0);
}

#[test]
fn unknown_names_are_errors() {
    let names = |only| {
        let peers = chosen(only, PEERS, |peer| peer.0);
        peers.map(|peers| peers.iter().map(|peer| peer.0).collect::<Vec<_>>())
    };
    assert_eq!(names("all").map(|all| all.len()), Ok(PEERS.len()));
    assert_eq!(names("kameo,elfo"), Ok(vec!["kameo", "elfo"]));
    assert!(names("kameo,nobody").is_err());
}
