//! A follower behind actix-web, as in the guide.

use std::net::TcpListener;

use actix_web::{App, HttpResponse, HttpServer, web};
use flock_actix::BirdRef;
use futures_util::StreamExt;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::bench::{bird_on, eventually, flock, soon};
use crate::birds::{Board, Count, Look};

async fn live(board: web::Data<BirdRef<Board>>) -> HttpResponse {
    let items = board.follow(Count).present_as("ada", "red".into()).await.unwrap();
    let lines = items
        .map(|item| serde_json::to_string(&item).map(|json| format!("data: {json}\n\n").into()));
    HttpResponse::Ok().content_type("text/event-stream").streaming(lines)
}

#[actix_web::test]
async fn a_stream_of_server_sent_events_is_present_until_its_connection_closes() {
    let flock = flock(2).await;
    let board = web::Data::new(bird_on::<Board>(&flock, 0).remove(1));
    let (listener, data) = (TcpListener::bind("127.0.0.1:0").unwrap(), board.clone());
    let mut browser = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let server =
        HttpServer::new(move || App::new().app_data(data.clone()).route("/", web::get().to(live)));
    let server = server.h1_allow_half_closed(false).workers(1).disable_signals();
    actix_web::rt::spawn(server.listen(listener).unwrap().run());
    browser.write_all(b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    let (mut lines, mut items) = (BufReader::new(browser).lines(), Vec::new());
    while items.len() < 2 {
        let line = soon(lines.next_line()).await.unwrap().unwrap();
        items.extend(line.strip_prefix("data: ").map(str::to_owned));
    }
    let expected = [
        r#"{"start":{"snapshot":0,"present":{}}}"#,
        r#"{"presence":{"joined":{"ada":"red"},"left":[]}}"#,
    ];
    assert_eq!(items, expected);
    drop(lines);
    eventually(async || board.send(Look).await.unwrap().present.is_empty()).await;
}
