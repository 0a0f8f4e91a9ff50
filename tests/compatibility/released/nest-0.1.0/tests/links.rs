//! How a nest of the released build handles unknown values in handshakes and replies.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use actix::{Actor, Context, Handler, Message};
use flock_actix::{Bird, CallError, Flock, Hatching};
use flock_proto::{Hlc, Time};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const HELLO: u8 = 1;
const WELCOME: u8 = 2;
const REFUSE: u8 = 3;
const REPLY: u8 = 102;

#[derive(Message, Serialize, Deserialize)]
#[rtype(result = "u8")]
struct Ask;

struct Parrot;

impl Actor for Parrot {
    type Context = Context<Self>;
}

impl Bird for Parrot {
    type Args = ();

    async fn hatch((): (), _: &Hatching) -> anyhow::Result<Self> {
        Ok(Self)
    }
}

impl Handler<Ask> for Parrot {
    type Result = u8;

    fn handle(&mut self, Ask: Ask, _: &mut Context<Self>) -> u8 {
        7
    }
}

flock_actix::bird!(Parrot as "parrot" { Ask });

/// Runs a test's future on a new runtime.
fn run(what: impl Future<Output = anyhow::Result<()>>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("cannot create a runtime").block_on(what).expect("the test failed");
}

/// Reads one frame, and returns it without its length prefix.
fn read(from: &mut impl Read) -> std::io::Result<Vec<u8>> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_le_bytes(length) as usize];
    from.read_exact(&mut frame)?;
    Ok(frame)
}

fn write(to: &mut impl Write, frame: &[u8]) -> std::io::Result<()> {
    let length = u32::try_from(frame.len()).expect("the frame is too long");
    to.write_all(&[&length.to_le_bytes(), frame].concat())
}

/// Runs a proxy in front of a nest. The proxy replaces each reply's status code with an unknown
/// one.
fn change_replies(listener: TcpListener, nest: SocketAddr) {
    thread::spawn(move || {
        for caller in listener.incoming().map_while(Result::ok) {
            let Ok(nest) = TcpStream::connect(nest) else { return };
            let there = (
                caller.try_clone().expect("cannot clone the socket"),
                nest.try_clone().expect("cannot clone the socket"),
            );
            thread::spawn(move || std::io::copy(&mut &there.0, &mut &there.1));
            thread::spawn(move || {
                while let Ok(mut frame) = read(&mut &nest) {
                    if frame[1] == REPLY {
                        frame[4] = 200;
                    }
                    if write(&mut &caller, &frame).is_err() {
                        return;
                    }
                }
            });
        }
    });
}

#[test]
fn a_reply_with_an_unknown_code_leaves_the_outcome_of_the_call_unknown() {
    run(async {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let latency_proxy = listener.local_addr()?.to_string();
        let builder = |name: &str| Flock::builder("released").name(name).bind("127.0.0.1:0");
        let home = builder("home").advertise(&latency_proxy).species::<Parrot>().join().await?;
        change_replies(
            listener,
            home.address().expect("the nest has no address").to_string().parse()?,
        );
        let caller =
            builder("caller").weight(0).seeds([latency_proxy]).species::<Parrot>().join().await?;
        let parrot = caller.start::<Parrot>("polly", ()).await?;
        assert_eq!(parrot.send(Ask).await, Err(CallError::OutcomeUnknown));
        assert_eq!(home.bird::<Parrot>("polly")?.send(Ask).await, Ok(7));
        caller.leave().await?;
        home.leave().await?;
        Ok(())
    });
}

#[test]
fn a_hello_may_have_unknown_fields_and_offer_later_wire_versions() {
    run(async {
        let nest = Flock::builder("released").name("home").bind("127.0.0.1:0").join().await?;
        let address = nest.address().expect("the nest has no address").to_string();
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
        let hello = json!({
            "magic": "flock", "flock": "released", "min": 1, "max": 1, "nest": "later", "id": 99,
            "address": "127.0.0.1:1", "clock": Hlc::at(Time::default() + now).0, "link": "Data", "nonce": 7,
        });
        let answer = |change: &dyn Fn(&mut Value)| -> anyhow::Result<(u8, Value)> {
            let mut hello = hello.clone();
            change(&mut hello);
            let mut stream = TcpStream::connect(&address)?;
            write(&mut stream, &[&[1, HELLO], &rmp_serde::to_vec_named(&hello)?[..]].concat())?;
            let answer = read(&mut stream)?;
            Ok((answer[1], rmp_serde::from_slice(&answer[2..])?))
        };
        assert_eq!(answer(&|_| {})?.0, WELCOME);
        assert_eq!(answer(&|hello| hello["news"] = json!({ "of": ["any", "form"] }))?.0, WELCOME);
        assert_eq!(answer(&|hello| hello["max"] = json!(9))?.0, WELCOME);
        let refused = |change: &dyn Fn(&mut Value)| -> anyhow::Result<Value> {
            let (kind, refusal) = answer(change)?;
            assert_eq!(kind, REFUSE);
            Ok(refusal["code"].clone())
        };
        assert_eq!(refused(&|hello| (hello["min"], hello["max"]) = (json!(2), json!(9)))?, 2);
        assert_eq!(refused(&|hello| hello["link"] = json!("Bulk"))?, 7);
        nest.leave().await?;
        Ok(())
    });
}

#[test]
fn a_reply_to_an_unknown_call_is_ignored_and_not_counted() {
    run(async {
        let nest = Flock::builder("released").name("home").bind("127.0.0.1:0").join().await?;
        let mut stream = TcpStream::connect(nest.address().expect("the nest has no address"))?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
        let hello = json!({
            "magic": "flock", "flock": "released", "min": 1, "max": 1, "nest": "later", "id": 99,
            "address": "127.0.0.1:1", "clock": Hlc::at(Time::default() + now).0, "link": "Data", "nonce": 7,
        });
        write(&mut stream, &[&[1, HELLO], &rmp_serde::to_vec_named(&hello)?[..]].concat())?;
        let welcome: Value = rmp_serde::from_slice(&read(&mut stream)?[2..])?;
        let me = welcome["id"].as_u64().expect("the welcome has no nest id");
        // A reply whose timestamp and call id (slot and generation) are 0.
        let reply = [&[1, REPLY, 0, 0, 0][..], &[0; 16], &me.to_le_bytes()].concat();
        write(&mut stream, &reply)?;
        // Follow the reply with a frame of unknown kind 199, which the nest must count as bad or
        // unknown. Once that frame is counted, the reply has been processed too. A total of 1 then
        // shows that the reply wasn't counted.
        write(&mut stream, &[1, 199])?;
        let counted = async {
            loop {
                let counters = nest.counters().await;
                if counters.bad_frames + counters.unknown_frames > 0 {
                    return counters.bad_frames + counters.unknown_frames;
                }
                tokio::time::sleep(std::time::Duration::from_millis(5)).await;
            }
        };
        let counted = tokio::time::timeout(std::time::Duration::from_secs(10), counted).await?;
        assert_eq!(counted, 1);
        nest.leave().await?;
        Ok(())
    });
}
