use std::convert::Infallible;
use std::time::Duration;

use axum::extract::ws::{WebSocket, WebSocketUpgrade};
use axum::http::Request;
use axum::routing::post;
use futures::channel::mpsc;
use futures::{AsyncReadExt, AsyncWriteExt, SinkExt, StreamExt};
use neblo_behaviour::net::ListenOptions;
use neblo_testing::{run, run_seeds};
use tokio_tungstenite::{client_async, tungstenite::Message};

use super::*;

async fn echo(mut socket: WebSocket) {
    while let Some(Ok(message)) = socket.recv().await {
        socket.send(message).await.unwrap();
    }
}

fn create_site() -> Router {
    Router::new()
        .route("/", get(async || "hello"))
        .route("/body", post(async |body: Body| body))
        .route("/socket", get(async |upgrade: WebSocketUpgrade| upgrade.on_upgrade(echo)))
}

#[test]
fn pages_a_streamed_body_and_a_websocket_outlive_three_leaves_and_a_killed_leader() {
    run_seeds(example_nodes::list_seeds(), async |net| {
        let nodes = net.start_nodes(8).await;
        let ([server, visitor], losses) = example_nodes::plan_losses(&net, &nodes).await;
        let (address, client) = (serve(server, create_site()).await.unwrap(), create_client(visitor));

        let (mut upload, body) = mpsc::channel::<Result<String, Infallible>>(1);
        let request = Request::post(format!("http://{address}/body")).body(Body::from_stream(body)).unwrap();
        let mut download = client.request(request).await.unwrap().into_body().into_data_stream();
        let stream = visitor.dial(&address).await.unwrap().open_stream().await.unwrap();
        let (mut socket, _) = client_async(format!("ws://{address}/socket"), stream).await.unwrap();

        for (round, loss) in losses.into_iter().enumerate() {
            let text = format!("round {round}");
            upload.send(Ok(text.clone())).await.unwrap();
            socket.send(Message::text(&text)).await.unwrap();
            loss.happen().await;
            assert_eq!(download.next().await.unwrap().unwrap(), text);
            assert_eq!(socket.next().await.unwrap().unwrap(), Message::text(&text));
            assert_eq!(fetch(&client, &format!("http://{address}/")).await.unwrap(), "hello");
        }
        drop(upload);
        assert!(download.next().await.is_none());
    });
}

#[test]
fn no_answer_tells_the_clock() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let address = serve(nodes[1].handle(), create_site()).await.unwrap();
        let connection = nodes[2].handle().dial(&address).await.unwrap();
        // hyper answers the second one itself, so no middleware could change that.
        for (request, status) in [("GET / HTTP/1.1\r\nConnection: close\r\n\r\n", "200"), ("\0\r\n\r\n", "400")] {
            let (mut stream, mut answer) = (connection.open_stream().await.unwrap(), String::new());
            stream.write_all(request.as_bytes()).await.unwrap();
            stream.read_to_string(&mut answer).await.unwrap();
            assert!(answer.contains(status) && !answer.contains("date"), "{answer}");
        }
    });
}

#[test]
fn a_connector_reaches_only_listeners_and_shares_one_connection() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let (mut listener, client) =
            (nodes[1].handle().listen("site").await.unwrap(), create_client(nodes[2].handle()));
        let address = listener.address().clone();
        for other in ["http://localhost/".into(), "http://site.neblo/".into(), format!("https://{address}/")] {
            let error = fetch(&client, &other).await.unwrap_err();
            assert_eq!(
                error.root_cause().downcast_ref::<std::io::Error>().map(|it| it.kind()),
                Some(std::io::ErrorKind::InvalidInput),
                "{other}"
            );
        }
        for _ in 0..5 {
            tokio::spawn(client.get(format!("http://{address}/").parse().unwrap()));
        }
        let mut waiting = Vec::new();
        for _ in 0..5 {
            waiting.push(listener.accept_stream().await.unwrap());
        }
        assert_eq!(listener.count_connections(), 1);
    });
}

#[test]
fn an_idle_visitor_gives_its_place_back() {
    run(async |net| {
        let nodes = net.start_nodes(4).await;
        let options = ListenOptions::default().with_max_connections(1);
        let listener = nodes[1].handle().listen_with("site", options).await.unwrap();
        let url = format!("http://{}/", listener.address());
        tokio::spawn(axum::serve(listener, create_site()).into_future());
        let [first, second] = [2, 3].map(|node| create_client(nodes[node].handle()));
        assert!(fetch(&first, &url).await.is_ok() && fetch(&second, &url).await.is_err());
        net.advance(Duration::from_secs(245)).await;
        assert_eq!(fetch(&second, &url).await.unwrap(), "hello");
    });
}

#[test]
fn a_request_to_a_crashed_server_fails_by_the_deadline() {
    // At first, the visitor does not know that its connection is cut.
    for (pause, within) in [(0, 41), (10, 30)] {
        run(async |net| {
            let nodes = net.start_nodes(5).await;
            let url = format!("http://{}/", serve(nodes[1].handle(), create_site()).await.unwrap());
            let client = create_client(&nodes[2].handle().clone().with_deadline(Duration::from_secs(40)));
            fetch(&client, &url).await.unwrap();
            nodes[1].kill();
            net.advance(Duration::from_secs(pause)).await;
            assert!(net.clock().timeout(Duration::from_secs(within), fetch(&client, &url)).await.unwrap().is_err());
        });
    }
}

#[test]
fn the_program_runs_by_itself() {
    let output = example_nodes::capture_output(main);
    assert!(output.contains("says: You cannot see where this comes from."), "{output}");
    assert!(include_str!("main.rs").lines().count() <= 50, "a newcomer reads it at a glance");
}
