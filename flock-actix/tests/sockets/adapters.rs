//! What depends on the web server: the handshake, the size of frames, and the shutdown.

use futures_util::{SinkExt as _, StreamExt as _};
use harness::PATIENCE;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;

use crate::client::{Client, ack, closed, event};
use crate::servers::{SERVERS, Servers};

const ADA: (&str, &str) = ("cookie", "user=ada");

struct Target {
    servers: Servers,
    name: &'static str,
}

impl Target {
    fn all() -> impl Iterator<Item = Self> {
        SERVERS.into_iter().map(|name| Self { servers: Servers::start_all(&[name]), name })
    }

    async fn connect(&self) -> UnixStream {
        UnixStream::connect(self.servers.address(self.name)).await.unwrap()
    }

    async fn enter(&self) -> Client {
        let mut client = Client::handshake(self.connect().await, "/rooms/7", &[ADA]).await.unwrap();
        client.hello().await;
        while client.next().await.get("start").is_none() {}
        client
    }

    async fn request(&self, line: &str, headers: &str) -> UnixStream {
        let mut connection = self.connect().await;
        let head = format!("{line} HTTP/1.1\r\nhost: flock.test\r\n{headers}\r\n");
        connection.write_all(head.as_bytes()).await.unwrap();
        connection
    }
}

/// Returns all that has come until then.
async fn read_until(connection: &mut UnixStream, text: &str) -> String {
    let mut got = Vec::new();
    while !String::from_utf8_lossy(&got).contains(text) {
        let read = timeout(PATIENCE, connection.read_buf(&mut got)).await;
        assert!(
            matches!(read, Ok(Ok(1..))),
            "{text:?} isn't in {:?}",
            String::from_utf8_lossy(&got)
        );
    }
    String::from_utf8_lossy(&got).into()
}

#[tokio::test]
#[ignore = "starts processes"]
async fn only_own_and_listed_origins_get_a_socket() {
    for target in Target::all() {
        for (path, origin, refusal) in [
            ("/rooms/7", "https://flock.test", None),
            ("/rooms/7", "https://other.test", Some(403)),
            ("/rooms/7", "https://not-flock.test", Some(403)),
            ("/rooms/7", "https://flock.test:1", Some(403)),
            ("/rooms/7", "https://flock.test.other.test", Some(403)),
            ("/rooms/7", "null", Some(403)),
            ("/rooms/7", "https://friend.test", Some(403)),
            ("/shared", "https://friend.test", None),
            ("/shared", "http://friend.test", Some(403)),
        ] {
            let client =
                Client::handshake(target.connect().await, path, &[ADA, ("origin", origin)]).await;
            assert_eq!(client.err(), refusal, "{} with {origin}", target.name);
        }
        let mut ordinary = target.request("GET /rooms/7", "cookie: user=ada\r\n").await;
        assert!(read_until(&mut ordinary, "this is a WebSocket").await.starts_with("HTTP/1.1 426"));
    }
}

#[tokio::test]
#[ignore = "starts processes"]
async fn fragments_are_joined_and_pings_and_close_frames_are_answered() {
    for target in Target::all() {
        let mut ada = target.enter().await;
        let command = br#"{"command":{"id":"1","age":0,"body":{"rename":"joined"}}}"#;
        for (head, part) in [(0x01, &command[..20]), (0x80, &command[20..])] {
            let frame = [&[head, 0x80 | part.len() as u8, 0, 0, 0, 0], part].concat();
            ada.0.get_mut().write_all(&frame).await.unwrap();
        }
        ada.gets(&[event("joined"), ack(1, ())]).await;
        let answers = async {
            ada.0.send(Message::Ping("there?".into())).await.unwrap();
            while ada.0.next().await.unwrap().unwrap() != Message::Pong("there?".into()) {}
            ada.0.send(Message::Close(None)).await.unwrap();
            while !ada.0.next().await.unwrap().unwrap().is_close() {}
        };
        timeout(PATIENCE, answers).await.expect("an answer is missing");
    }
}

#[tokio::test]
#[ignore = "starts processes"]
async fn a_message_has_up_to_64_kib_and_a_huge_frame_is_not_buffered() {
    for target in Target::all() {
        let mut ada = target.enter().await;
        let title = "x".repeat(65_000);
        // More than the server may leave unparsed at a time.
        for id in 0..20 {
            ada.command(id, json!({ "rename": title })).await;
            ada.gets(&[event(&title), ack(id, ())]).await;
        }
        ada.command("large", json!({ "rename": "x".repeat(66_000) })).await;
        ada.gets(&[closed(4400)]).await;

        let mut ada = target.enter().await;
        ada.0.send(Message::binary(vec![1])).await.unwrap();
        ada.gets(&[closed(4400)]).await;

        let mut ada = target.enter().await;
        for head in [0x01, 0x00] {
            let fragment =
                [&[head, 0xfe][..], &40_000_u16.to_be_bytes(), &[0; 4], &[b' '; 40_000]].concat();
            ada.0.get_mut().write_all(&fragment).await.unwrap();
        }
        ada.gets(&[closed(4400)]).await;

        let mut ada = target.enter().await;
        let head = [&[0x81, 0xff][..], &(1_u64 << 30).to_be_bytes(), &[0; 4]].concat();
        // The server may close the connection before it has read all this.
        let _ = ada.0.get_mut().write_all(&[head, vec![b' '; 2 << 20]].concat()).await;
        ada.gets(&[closed(4400)]).await;
    }
}

#[tokio::test]
#[ignore = "starts processes"]
async fn a_connection_that_is_closed_in_one_direction_gets_no_final_close_code() {
    for target in Target::all() {
        let mut connection = target.enter().await.0;
        connection.get_mut().shutdown().await.unwrap();
        let mut rest = Vec::new();
        let _ = timeout(PATIENCE, connection.get_mut().read_to_end(&mut rest))
            .await
            .expect("it stays open");
        assert!(!String::from_utf8_lossy(&rest).contains("4400"), "{}", target.name);
    }
}

#[tokio::test]
#[ignore = "starts processes"]
async fn sigterm_ends_streams_and_sockets_while_a_request_finishes() {
    for mut target in Target::all() {
        let mut ada = target.enter().await;
        let mut events = target.request("GET /events", "").await;
        read_until(&mut events, "snapshot").await;
        let mut request =
            target.request("POST /ban", "content-length: 3\r\nexpect: 100-continue\r\n").await;
        read_until(&mut request, "100 Continue").await;

        let server = target.servers.take(target.name);
        server.terminate();
        ada.gets(&[closed(1012)]).await;
        let last = read_until(&mut events, "\r\n0\r\n\r\n").await;
        assert!(last.contains(r#"{"end":"unavailable"#), "{last}");
        request.write_all(b"bob").await.unwrap();
        assert!(read_until(&mut request, "banned").await.starts_with("HTTP/1.1 200"));
        server.ends_well();
    }
}

#[tokio::test]
#[ignore = "starts processes"]
async fn the_host_may_have_the_default_port_of_the_origin() {
    for target in Target::all() {
        for (host, origin, refusal) in [
            ("flock.test:443", "https://flock.test", None),
            ("flock.test:80", "http://flock.test", None),
            ("flock.test:443", "http://flock.test", Some(403)),
            ("flock.test:8443", "https://flock.test", Some(403)),
        ] {
            let headers = [ADA, ("host", host), ("origin", origin)];
            let client = Client::handshake(target.connect().await, "/rooms/7", &headers).await;
            assert_eq!(client.err(), refusal, "{} at {host} with {origin}", target.name);
        }
    }
}

#[tokio::test]
#[ignore = "starts processes"]
async fn an_ordinary_request_learns_whether_the_origin_of_its_page_would_be_refused() {
    for target in Target::all() {
        for (site, status) in [("flock", "426"), ("friend", "426"), ("other", "421")] {
            let referrer = format!("referer: https://{site}.test/a/page\r\n");
            let answer =
                read_until(&mut target.request("GET /shared", &referrer).await, "\r\n").await;
            assert_eq!(answer.split(' ').nth(1), Some(status), "{} from {site}", target.name);
        }
    }
}

#[tokio::test]
#[ignore = "starts processes"]
async fn the_route_for_axum_takes_the_method_of_a_handshake_over_http_2() {
    let target = Target { servers: Servers::start_all(&["axum"]), name: "axum" };
    let mut request = target.request("CONNECT /rooms/7", "cookie: user=ada\r\n").await;
    let answer = read_until(&mut request, "\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 426"), "the handler hasn't run: {answer}");
}

#[tokio::test]
#[ignore = "starts processes"]
async fn a_command_that_arrives_together_with_the_end_of_its_connection_takes_effect() {
    for target in Target::all() {
        let mut watcher = target.enter().await;
        // After the user's arrival is announced, the server writes nothing more to a new client. If such a write found
        // the connection closed, actix-web would drop the connection without reading the command.
        while watcher.any().await.get("presence").is_none() {}
        for title in (0..20).map(|number| number.to_string()) {
            target.enter().await.command(&title, json!({ "rename": title })).await;
            assert_eq!(
                timeout(PATIENCE, watcher.next()).await,
                Ok(event(&title)),
                "{}",
                target.name
            );
        }
    }
}

#[tokio::test]
#[ignore = "starts processes"]
async fn sigterm_waits_for_the_commands_of_a_client_that_has_left() {
    for mut target in Target::all() {
        let mut ada = Client::handshake(target.connect().await, "/slow", &[]).await.unwrap();
        ada.hello().await;
        for title in ["first", "last"] {
            ada.command(title, json!(title)).await;
        }
        ada.0.close(None).await.unwrap();
        while !ada.0.next().await.unwrap().unwrap().is_close() {}
        drop(ada);
        target.servers.restart(target.name);
        let start = read_until(&mut target.request("GET /events", "").await, "present").await;
        assert!(start.contains("last"), "{}: {start}", target.name);
    }
}
