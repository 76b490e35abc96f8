//! The document `/v1/openapi.json` describes the routes as they are.

use std::collections::BTreeSet;

use super::*;
use crate::api::http::routes::{FOR_CLIENTS, REPORTS};

const METHODS: [&str; 4] = ["get", "put", "post", "delete"];

/// What a `$ref` stands for.
fn resolve<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    let Some(target) = value["$ref"].as_str() else { return value };
    document.pointer(&target[1..]).unwrap_or_else(|| panic!("{target} is not there"))
}

/// Paths of `/v1`, `/get` and `/set` in the table of routes.
fn routed() -> BTreeSet<String> {
    let texts = REPORTS.iter().chain(FOR_CLIENTS).map(|route| route.path);
    let paths = texts.filter(|text| text.starts_with("/v1/") || ["/get", "/set"].contains(text));
    paths.map(|path| path.replace("{*", "{")).collect()
}

#[tokio::test]
async fn the_openapi_document_has_every_route_with_its_methods_and_parameters() {
    let server = TestServer::start().await;
    let document = server.get("/v1/openapi.json").await.json();
    let paths = document["paths"].as_object().unwrap();
    assert_eq!(paths.keys().cloned().collect::<BTreeSet<_>>(), routed());
    for (path, operations) in paths {
        let target =
            path.replace("{key}", "a").replace("{id}", "0000000000000001").replace("{name}", "election-1");
        for method in METHODS {
            let reply = server.call(&method.to_uppercase(), &format!("{target}?nonsense"), &[], &[]).await;
            let Some(operation) = operations.get(method) else {
                assert_eq!(reply.code(405), "method_not_allowed", "{method} {path}");
                continue;
            };
            let (_, detail) = reply.problem(400);
            let known = detail.split("supported: ").nth(1).unwrap_or_else(|| panic!("{path}: {detail}"));
            let known: BTreeSet<&str> = known.split(", ").filter(|name| *name != "none").collect();
            let described = operation["parameters"].as_array().into_iter().flatten();
            let described = described.map(|parameter| resolve(&document, parameter));
            let described = described.filter(|parameter| parameter["in"] == "query");
            let described: BTreeSet<&str> =
                described.map(|parameter| parameter["name"].as_str().unwrap()).collect();
            assert_eq!(described, known, "{method} {path}");
        }
    }
}

#[test]
fn the_openapi_document_and_the_page_have_every_error_code() {
    let document: Value = serde_json::from_str(include_str!("../../openapi.json")).unwrap();
    // `StatusCode::BAD_REQUEST, "bad_request"`
    let source = include_str!("../problem.rs").split("StatusCode::").skip(1);
    let code = |text: &'static str| {
        let (status, rest) = text.split_once(", \"")?;
        let is_constant = status.chars().all(|letter| letter.is_ascii_uppercase() || letter == '_');
        rest.split('"').next().filter(|_| is_constant)
    };
    let used: BTreeSet<&str> = source.filter_map(code).collect();
    let described = document["components"]["schemas"]["Problem"]["properties"]["code"]["enum"].as_array();
    let described: BTreeSet<&str> = described.unwrap().iter().map(|code| code.as_str().unwrap()).collect();
    assert_eq!(described, used);
    let page = include_str!("../../../../../../docs/develop/api.md");
    for code in used {
        assert!(page.contains(&format!("`{code}`")), "docs/develop/api.md lacks `{code}`");
    }
}
