//! One sender's casts may be lost when a connection breaks, but none arrives after a later one.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flock_actix::prelude::*;
use flock_actix::testing::TestFlock;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::common::*;

type Lines = Arc<Mutex<Vec<u32>>>;

#[derive(Hatch)]
struct Room(#[hatch(data)] Lines);

#[species("room", in_memory)]
impl Room {
    pub(crate) fn say(&self, line: u32) {
        self.0.lock().unwrap().push(line);
    }
}

/// Casts numbered lines.
struct Speaker {
    room: BirdRef<Room>,
    heard: Lines,
    next: u32,
}

impl Speaker {
    async fn say(&mut self, lines: u32) {
        for _ in 0..lines {
            self.room.do_send(RoomSayMessage { line: self.next });
            self.next += 1;
            sleep(Duration::from_millis(2)).await;
        }
    }

    async fn say_until_heard(&mut self) {
        let first = self.next;
        in_time(async {
            while self.heard.lock().unwrap().last().is_none_or(|last| *last < first) {
                self.say(10).await;
            }
        })
        .await;
    }

    fn assert_order(&self) {
        let heard = self.heard.lock().unwrap();
        let late: Vec<_> = heard.windows(2).filter(|pair| pair[1] <= pair[0]).collect();
        assert!(late.is_empty(), "{late:?}");
    }
}

#[simulated::test(virtual_only)]
async fn casts_keep_their_order_from_a_link_to_a_relay_and_back() {
    let heard = Lines::default();
    let shared = heard.clone();
    let flock = TestFlock::with(3, move |nest| nest.species::<Room>().data(shared.clone())).await;
    let (name, _) = start_on::<Room>(&flock, 0, || ()).await;
    let mut speaker = Speaker { room: flock.nest(1).bird(&name).unwrap(), heard, next: 0 };
    speaker.say_until_heard().await;
    flock.partition(&[0], &[1]);
    speaker.say(10).await;
    speaker.say_until_heard().await;
    flock.heal();
    speaker.say(1500).await;
    speaker.assert_order();
}

/// Closes every connection while `is_down` is true, as a sidecar that restarts.
async fn proxy(listener: TcpListener, nest: SocketAddr, is_down: watch::Receiver<bool>) {
    while let Ok((mut outer, _)) = listener.accept().await {
        let mut is_down = is_down.clone();
        actix::spawn(async move {
            let Ok(mut inner) = TcpStream::connect(nest).await else { return };
            tokio::select! {
                biased;
                _ = is_down.wait_for(|is_down| *is_down) => {}
                _ = tokio::io::copy_bidirectional(&mut outer, &mut inner) => {}
            }
        });
    }
}

/// With real threads, the sender and the thread that repeats its casts have different links.
#[actix::test]
async fn casts_keep_their_order_when_all_connections_break() {
    let heard = Lines::default();
    let (switch, is_down) = watch::channel(false);
    let behind_proxy = async |nest: flock_actix::Builder| {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let inner = free_address();
        actix::spawn(proxy(listener, inner, is_down.clone()));
        (up(nest.bind(inner.to_string()).advertise(&address)).await, address)
    };
    let (_home, address) = behind_proxy(lone("order").species::<Room>().data(heard.clone())).await;
    let (edge, _) = behind_proxy(Flock::builder("order").weight(0).seeds([address])).await;
    edge.ready(2, PATIENCE).await.unwrap();
    let mut speaker = Speaker { room: edge.start("lobby", ()).await.unwrap(), heard, next: 0 };
    for _ in 0..3 {
        speaker.say_until_heard().await;
        switch.send_replace(true);
        speaker.say(50).await;
        switch.send_replace(false);
    }
    speaker.say_until_heard().await;
    speaker.assert_order();
}
