//! Generates `openapi.json` from the signatures of the handlers, and checks that the file is current.

use std::path::PathBuf;

use axum::{
    Json,
    body::Body,
    extract::{Path, Query, Request, State},
    http::HeaderMap,
};
use schemars::{
    JsonSchema, Schema, SchemaGenerator, generate::SchemaSettings, json_schema, transform::RecursiveTransform,
};
use serde_json::{Value, json};

use super::{
    PublishRequest,
    programs::{Caller, PROGRAM_HEADER, STREAM_PROTOCOL, Switching, Upgrade},
    requests::OptionalJson,
    responses::{ErrorEvent, ErrorResponse, Events},
    routes::{REQUEST_HEADER, describe_framework_routes, describe_owner_routes},
    viewing::{Media, RequestedRange},
};

const DESCRIPTION: &str = "HTTP over the Unix socket `neblo.sock` in the node's data directory. Paths of files are absolute. Long answers \
                           are streams with one JSON object a line; their last line is a result or an error. A generated client \
                           gets them as bytes, and must split the lines itself. Later releases may add \
                           fields, events and steps. The node refuses a request with a field that it does not know.";

pub(super) struct Document {
    paths: Value,
    schemas: SchemaGenerator,
}

impl Document {
    pub(super) fn add<Args, H: Handler<Args>>(&mut self, method: &str, path: &str, summary: &str, _handler: H) {
        let name = path.trim_start_matches("/v1").replace(['/', '-'], "_").replace(['{', '}'], "");
        let mut operation = json!({ "operationId": format!("{method}{name}"), "summary": summary });
        H::describe(&mut operation, &mut self.schemas);
        let content = describe_json::<ErrorResponse>(&mut self.schemas);
        operation["responses"]["default"] = json!({ "description": "A failure", "content": content });
        self.paths[path][method] = operation;
    }
}

/// An argument or the result of a handler.
pub(super) trait Describe {
    fn describe_input(_operation: &mut Value, _schemas: &mut SchemaGenerator) {}
    fn describe_output(_operation: &mut Value, _schemas: &mut SchemaGenerator) {}
}

fn add_parameter(operation: &mut Value, parameter: Value) {
    match &mut operation["parameters"] {
        Value::Array(all) => all.push(parameter),
        none => *none = json!([parameter]),
    }
}

fn describe_json<T: JsonSchema>(schemas: &mut SchemaGenerator) -> Value {
    json!({ "application/json": { "schema": schemas.subschema_for::<T>() } })
}

fn describe_bytes() -> Value {
    json!({ "schema": { "type": "string", "format": "binary" } })
}

/// Turns a choice among constants into an `enum`. Some generators of clients would accept only the first.
fn merge_constants(schema: &mut Schema) {
    let Some(Value::Array(variants)) = schema.get("oneOf") else { return };
    let list_names = |variant: &Value| match (&variant["const"], &variant["enum"]) {
        (name @ Value::String(_), _) => Some(vec![name.clone()]),
        (_, names) => names.as_array().cloned(),
    };
    let Some(names) = variants.iter().map(list_names).collect::<Option<Vec<_>>>() else { return };
    let explain = |it: &Value| Some(format!("- `{}`: {}", it["const"].as_str()?, it["description"].as_str()?));
    let lead = schema.get("description").and_then(Value::as_str).map(|lead| format!("{lead}\n"));
    let description = Vec::from_iter(lead.into_iter().chain(variants.iter().filter_map(explain))).join("\n");
    *schema = json_schema!({ "description": description, "type": "string", "enum": names.concat() });
}

impl<S> Describe for State<S> {}
impl<T> Describe for Option<axum::Extension<T>> {}

impl<T: JsonSchema> Describe for Json<T> {
    fn describe_input(operation: &mut Value, schemas: &mut SchemaGenerator) {
        operation["requestBody"] = json!({ "required": true, "content": describe_json::<T>(schemas) });
    }

    fn describe_output(operation: &mut Value, schemas: &mut SchemaGenerator) {
        // Some generators of clients fail on the type `null`.
        operation["responses"]["200"] = match T::schema_id() == <()>::schema_id() {
            true => json!({ "description": "Done. The body is `null`" }),
            false => json!({ "description": "The answer", "content": describe_json::<T>(schemas) }),
        };
    }
}

impl Describe for Caller {
    fn describe_input(operation: &mut Value, _: &mut SchemaGenerator) {
        let description = "At the socket, any text by which one program's calls belong together";
        let schema = json!({ "type": "string" });
        add_parameter(
            operation,
            json!({ "name": PROGRAM_HEADER, "in": "header", "description": description, "schema": schema }),
        );
        operation["security"] = json!([{}, { "token": [] }]);
    }
}

impl Describe for Upgrade {
    fn describe_input(operation: &mut Value, _: &mut SchemaGenerator) {
        let schema = json!({ "type": "string", "enum": [STREAM_PROTOCOL] });
        add_parameter(operation, json!({ "name": "upgrade", "in": "header", "required": true, "schema": schema }));
    }
}

impl Describe for Switching {
    fn describe_output(operation: &mut Value, _: &mut SchemaGenerator) {
        operation["responses"]["101"] =
            json!({ "description": "The socket now carries the stream, in the frames of docs/node-api.md" });
    }
}

impl Describe for Body {
    fn describe_input(operation: &mut Value, _: &mut SchemaGenerator) {
        operation["requestBody"] =
            json!({ "required": true, "content": { "application/octet-stream": describe_bytes() } });
    }
}

impl Describe for HeaderMap {
    fn describe_input(operation: &mut Value, schemas: &mut SchemaGenerator) {
        let options = schemas.subschema_for::<PublishRequest>();
        let schema = json!({ "type": "string", "contentMediaType": "application/json", "contentSchema": options });
        add_parameter(operation, json!({ "name": REQUEST_HEADER, "in": "header", "required": true, "schema": schema }));
    }
}

impl Describe for RequestedRange {
    fn describe_input(operation: &mut Value, _: &mut SchemaGenerator) {
        for name in ["range", "if-range"] {
            let schema = json!({ "type": "string" });
            add_parameter(operation, json!({ "name": name, "in": "header", "required": false, "schema": schema }));
        }
    }
}

impl Describe for Media {
    fn describe_output(operation: &mut Value, _: &mut SchemaGenerator) {
        let content = json!({ "*/*": describe_bytes(), "application/octet-stream": describe_bytes() });
        operation["responses"]["2XX"] = json!({ "description": "The bytes", "content": content });
    }
}

impl Describe for Request {
    fn describe_input(operation: &mut Value, _: &mut SchemaGenerator) {
        let parts = json!({ "schema": { "type": "object", "additionalProperties": describe_bytes()["schema"] } });
        operation["requestBody"] = json!({ "required": true, "content": { "multipart/form-data": parts } });
    }
}

impl<T: JsonSchema> Describe for OptionalJson<T> {
    fn describe_input(operation: &mut Value, schemas: &mut SchemaGenerator) {
        operation["requestBody"] = json!({ "required": false, "content": describe_json::<T>(schemas) });
    }
}

impl Describe for Path<u32> {
    fn describe_input(operation: &mut Value, schemas: &mut SchemaGenerator) {
        let schema = schemas.subschema_for::<u32>();
        add_parameter(operation, json!({ "name": "draft", "in": "path", "required": true, "schema": schema }));
    }
}

impl<T: JsonSchema> Describe for Query<T> {
    fn describe_input(operation: &mut Value, schemas: &mut SchemaGenerator) {
        let query = T::json_schema(schemas).to_value();
        for (name, schema) in query["properties"].as_object().unwrap() {
            let required = query["required"].as_array().unwrap().contains(&json!(name));
            add_parameter(operation, json!({ "name": name, "in": "query", "required": required, "schema": schema }));
        }
    }
}

impl<E: JsonSchema> Describe for Events<E> {
    fn describe_output(operation: &mut Value, schemas: &mut SchemaGenerator) {
        let line = json!({ "anyOf": [schemas.subschema_for::<E>(), schemas.subschema_for::<ErrorEvent>()] });
        let content =
            json!({ "application/x-ndjson": { "schema": line }, "application/octet-stream": describe_bytes() });
        operation["responses"]["200"] = json!({ "description": "One event a line", "content": content });
    }
}

impl<T: Describe> Describe for Result<T, ErrorResponse> {
    fn describe_output(operation: &mut Value, schemas: &mut SchemaGenerator) {
        T::describe_output(operation, schemas);
    }
}

pub(super) trait Handler<Args> {
    fn describe(operation: &mut Value, schemas: &mut SchemaGenerator);
}

macro_rules! impl_handler {
    ($($arg:ident)*) => {
        impl<F: Fn($($arg),*) -> R, R: Future<Output: Describe>, $($arg: Describe),*> Handler<($($arg,)*)> for F {
            fn describe(operation: &mut Value, schemas: &mut SchemaGenerator) {
                $($arg::describe_input(operation, schemas);)*
                R::Output::describe_output(operation, schemas);
            }
        }
    };
}

impl_handler!(A);
impl_handler!(A B);
impl_handler!(A B C);
impl_handler!(A B C D);

pub(super) fn generate() -> Value {
    let settings = SchemaSettings::draft2020_12().with(|it| it.definitions_path = "/components/schemas".into());
    let settings = settings.with_transform(RecursiveTransform(merge_constants));
    let mut document = Document { paths: Value::Null, schemas: settings.into_generator() };
    describe_owner_routes(&mut document);
    describe_framework_routes(&mut document);
    document.add("post", "/v1/page", "Returns an address that lets one browser into the page", super::page::open_page);
    json!({
        "openapi": "3.1.0",
        "info": { "title": "A NEBLO node", "version": "1", "description": DESCRIPTION },
        "paths": document.paths,
        "components": {
            "schemas": document.schemas.take_definitions(true),
            "securitySchemes": {
                "token": { "type": "http", "scheme": "bearer", "description": "From `neblo grant`, for the port of 127.0.0.1 that it names" },
            },
        },
    })
}

#[test]
fn the_file_describes_the_routes() {
    let (path, current) = (PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("openapi.json"), generate());
    if std::env::var_os("NEBLO_WRITE_OPENAPI").is_some() {
        std::fs::write(&path, format!("{current:#}\n")).unwrap();
    }
    let saved: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    assert!(saved == current, "the API has changed: NEBLO_WRITE_OPENAPI=1 cargo test --workspace --lib openapi");
}
