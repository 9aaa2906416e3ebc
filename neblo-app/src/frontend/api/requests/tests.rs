//! Sends a wrong field to each place in `openapi.json` that takes fields.

use axum::{Router, http::StatusCode};
use futures::SinkExt;
use serde_json::{Value, json};
use tower::ServiceExt;

use super::*;
use crate::{
    frontend::api::{
        build_router,
        openapi::generate,
        routes::{REQUEST_HEADER, build_token_router},
    },
    node::tests::{start_founder, start_node},
};

const SLIP: &str = "misspelt";

#[tokio::test]
async fn a_long_body_is_not_read_to_its_end() {
    let chunk = Bytes::from(vec![0; 1 << 20]);
    let (mut sender, chunks) = futures::channel::mpsc::channel(0);
    let sending = async move {
        for _ in 0..2 * MAX_DISCARDED / chunk.len() {
            sender.send(Ok::<_, std::io::Error>(chunk.clone())).await?;
        }
        Ok::<_, futures::channel::mpsc::SendError>(())
    };
    let (sent, read) = futures::join!(sending, read_body(Body::from_stream(chunks), MAX_REQUEST));
    assert!(read.unwrap_err().message.contains("longer than the limit"));
    assert!(sent.is_err());
}

async fn send(router: &Router, method: &str, path: &str, header: &Value, body: &str) -> (StatusCode, Value) {
    let request = Request::builder().method(method.to_uppercase().as_str()).uri(path);
    let request = request.header("content-type", "application/json").header(REQUEST_HEADER, header.to_string());
    let response = router.clone().oneshot(request.body(Body::from(body.to_owned())).unwrap()).await.unwrap();
    let (status, bytes) = (response.status(), to_bytes(response.into_body(), 1 << 20).await.unwrap());
    (status, serde_json::from_slice(&bytes).unwrap_or_else(|_| panic!("{path} answers {bytes:?}")))
}

/// Makes one value for each object that a schema describes. That object has the wrong field.
fn list_slips(schema: &Value, document: &Value) -> Vec<Value> {
    if let Some(name) = schema["$ref"].as_str() {
        return list_slips(document.pointer(&name[1..]).unwrap(), document);
    }
    let variants = ["anyOf", "oneOf", "allOf"].into_iter().filter_map(|key| schema[key].as_array()).flatten();
    let mut slips: Vec<_> = variants.flat_map(|variant| list_slips(variant, document)).collect();
    if let Some(items) = schema.get("items") {
        slips.extend(list_slips(items, document).into_iter().map(|slip| json!([slip])));
    }
    if let Some(fields) = schema["properties"].as_object() {
        slips.push(json!({ SLIP: true }));
        for (name, field) in fields {
            slips.extend(list_slips(field, document).into_iter().map(|slip| json!({ name: slip })));
        }
    }
    slips
}

#[test]
fn each_route_refuses_an_unknown_field_by_name() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let (router, document) = (build_router(node.service().clone()), generate());
        let mut nested = 0;
        for (path, methods) in document["paths"].as_object().unwrap().iter().filter(|(path, _)| *path != "/v1/page") {
            for (method, operation) in methods.as_object().unwrap() {
                let parameters = operation["parameters"].as_array().cloned().unwrap_or_default();
                let required = parameters.iter().filter(|it| it["in"] == "query" && it["required"] == true);
                let query: String = required.map(|it| format!("{}=1&", it["name"].as_str().unwrap())).collect();
                let path = format!("{}?{query}", path.replace("{draft}", "1"));
                let mut requests = vec![(format!("{path}{SLIP}=1"), Value::Null, Value::Null)];
                let bodies = match operation.get("requestBody") {
                    Some(body) => list_slips(&body["content"]["application/json"]["schema"], &document),
                    None => vec![json!({ SLIP: true })],
                };
                nested += bodies.len().saturating_sub(1);
                requests.extend(bodies.into_iter().map(|body| (path.clone(), Value::Null, body)));
                let headers = parameters.iter().map(|it| &it["schema"]["contentSchema"]);
                let headers = headers.flat_map(|schema| list_slips(schema, &document));
                requests.extend(headers.map(|header| (path.clone(), header, Value::Null)));
                for (path, header, body) in requests {
                    let (status, answer) = send(&router, method, &path, &header, &body.to_string()).await;
                    let context = format!("{method} {path} with {body} or {header}: {answer}");
                    assert_eq!(status, StatusCode::BAD_REQUEST, "{context}");
                    assert_eq!(answer["error"]["code"], "usage", "{context}");
                    assert!(answer["error"]["message"].as_str().unwrap().contains(SLIP), "{context}");
                }
            }
        }
        assert!(nested >= 4, "only {nested} nested objects were tried");
    });
}

#[test]
fn other_wrong_requests_get_the_promised_form_too() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let router = build_router(node.service().clone());
        let long = json!("a".repeat(1 << 20)).to_string();
        for (method, path, body, word) in [
            ("post", "/v1/publish", r#"{"unlisted": "yes"}"#, "unlisted"),
            ("post", "/v1/publish", r#"{"unlisted": true, "unlisted": false}"#, "duplicate"),
            ("post", "/v1/publish", "{", "EOF"),
            ("post", "/v1/cache/empty", "false", "no fields"),
            ("post", "/v1/drafts/first/discard", "", "first"),
            ("post", "/v1/wishes/remove", &long, "limit of 256 KiB"),
            ("put", "/v1/status", "", "method"),
        ] {
            let (status, answer) = send(&router, method, path, &Value::Null, body).await;
            assert!(
                status.is_client_error() && answer["error"]["message"].as_str().unwrap().contains(word),
                "{answer}"
            );
        }
        for body in ["", "null", "{}"] {
            assert_eq!(send(&router, "post", "/v1/cache/empty", &Value::Null, body).await.0, StatusCode::OK);
        }
    });
}

#[test]
fn a_request_without_a_known_caller_has_no_rights() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(&net, dir.path()).await;
        let router = build_token_router(node.service().clone());
        for (method, path, body) in
            [("get", "/v1/framework", ""), ("post", "/v1/close", r#"{"id": "1"}"#), ("get", "/v1/status", "")]
        {
            let (_, answer) = send(&router, method, path, &Value::Null, body).await;
            assert_eq!(answer["error"]["reason"], "forbidden", "{path}");
        }
    });
}

#[test]
fn a_thousand_posts_wait_and_a_refusal_says_when_to_try_again() {
    neblo_testing::run(async |net| {
        let dir = tempfile::tempdir().unwrap();
        let node = start_founder(&net, dir.path()).await;
        let router = build_router(node.service().clone());
        let post = || {
            let request = Request::post("/v1/topics/post").header("content-type", "application/json");
            let body = json!({ "topic": "board", "payload": "" }).to_string();
            router.clone().oneshot(request.body(Body::from(body)).unwrap())
        };
        // The node is alone, so all posts wait.
        let mut calls: futures::stream::FuturesUnordered<_> = (0..=1_024).map(|_| post()).collect();
        let refusal = calls.try_next().await.unwrap().unwrap();
        assert_eq!(refusal.status(), StatusCode::TOO_MANY_REQUESTS);
        assert_eq!(refusal.headers()[header::RETRY_AFTER], "1");
        let answer: Value = serde_json::from_slice(&to_bytes(refusal.into_body(), 1 << 20).await.unwrap()).unwrap();
        assert!(answer["error"]["message"].as_str().unwrap().contains("1024 posts"), "{answer}");
        assert_eq!((&answer["error"]["reason"], &answer["error"]["retry_after_ms"]), (&json!("limit"), &json!(1_000)));
        assert!(net.clock().timeout(std::time::Duration::from_secs(1), calls.try_next()).await.is_err());
    });
}
