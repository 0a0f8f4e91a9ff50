//! Tests single functions of the tour. They are here, because the library has no test program.

use std::collections::BTreeMap;

use tour::acts::Answers;
use tour::acts::join::moves;
use tour::figures::{Figures, Join, Kill, Partition, Restart};
use tour::options::{Misuse, Words};
use tour::progress::thousands;
use tour::tour::{Options, Order, read};

fn options(words: &[&str]) -> Result<Options, Misuse> {
    let words: Vec<String> = words.iter().map(ToString::to_string).collect();
    match read(&mut Words::from(words))? {
        Order::Tour(options) => Ok(options),
        Order::Nest(_) | Order::Help => Err(Misuse("no tour".into())),
    }
}

#[test]
fn the_default_is_a_thousand_birds() {
    assert_eq!(options(&[]), Ok(Options { once: false, json: false, birds: 1000 }));
    let all = options(&["--once", "--json", "--birds", "60"]);
    assert_eq!(all, Ok(Options { once: true, json: true, birds: 60 }));
}

#[test]
fn an_error_names_the_wrong_argument() {
    let told = |words| options(words).err().map(|Misuse(text)| text).unwrap_or_default();
    assert!(told(&["--brids"]).contains("--brids"));
    assert!(told(&["--birds"]).contains("needs a value"));
    assert!(told(&["--birds", "many"]).contains("many"));
    assert!(told(&["--birds", "0"]).contains("--birds 0"));
}

#[test]
fn a_position_is_repeated_unless_it_is_beyond_the_acknowledged_one() {
    let positions = |all: [u64; 3]| ["back", "on", "same"].map(String::from).into_iter().zip(all);
    let answers = Answers { positions: positions([1, 6, 5]).collect(), ..Answers::default() };
    assert_eq!(answers.repeated(&positions([5, 5, 5]).collect()), ["back", "same"]);
}

#[test]
fn only_birds_that_live_elsewhere_have_moved() {
    let homes = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
        pairs.iter().map(|(a, b)| ((*a).into(), (*b).into())).collect()
    };
    let before = homes(&[("a", "nest-1"), ("b", "nest-1")]);
    let after = homes(&[("a", "nest-1"), ("b", "nest-2")]);
    assert_eq!(moves(&before, &after), [("b", "nest-2")].into());
}

fn as_promised() -> Figures {
    Figures {
        nests: 2,
        birds: 60,
        started_ms: 5,
        calls_ok: 60,
        share: [("nest-1".into(), 0.4), ("nest-2".into(), 0.6)].into(),
        kill: Kill { recovered_ms: 100, resumed: 24, orphaned: 24, ..Kill::default() },
        join: Join { moved: 24, ..Join::default() },
        partition: Partition { side_a: 60, side_b: 60, after_heal: 60, doubled: 0 },
        restart: Restart { recovered_ms: 900, resumed: 60, ..Restart::default() },
    }
}

#[test]
fn figures_as_promised_break_no_promise() {
    assert_eq!(as_promised().broken_promises(), Vec::<String>::new());
}

#[test]
fn a_lost_bird_breaks_a_promise() {
    let mut figures = as_promised();
    figures.kill.lost = 1;
    assert_eq!(figures.broken_promises(), ["tickers were lost with the killed nest"]);
}

#[test]
fn a_position_that_is_lost_in_the_restart_breaks_a_promise() {
    let mut figures = as_promised();
    figures.restart.resumed = 59;
    assert_eq!(figures.broken_promises(), ["tickers lost their position in the restart"]);
}

#[test]
fn the_object_has_the_documented_keys_in_their_order() {
    let text = serde_json::to_string(&as_promised()).unwrap_or_default();
    let expected = concat!(
        r#"{"nests":2,"birds":60,"started_ms":5,"calls_ok":60,"#,
        r#""share":{"nest-1":0.4,"nest-2":0.6},"#,
        r#""kill":{"recovered_ms":100,"lost":0,"doubled":0,"resumed":24},"#,
        r#""join":{"moved":24,"moved_between_old_nests":0,"lost":0,"doubled":0},"#,
        r#""partition":{"side_a":60,"side_b":60,"after_heal":60,"doubled":0},"#,
        r#""restart":{"recovered_ms":900,"lost":0,"doubled":0,"resumed":60}}"#,
    );
    assert_eq!(text, expected);
}

#[test]
fn thousands_are_separated_by_commas() {
    let texts = [0, 999, 1000, 12345, 1_234_567].map(thousands);
    assert_eq!(texts, ["0", "999", "1,000", "12,345", "1,234,567"]);
}
