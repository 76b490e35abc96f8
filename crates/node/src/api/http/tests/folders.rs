//! Keys as folders.

use serde_json::json;

use super::*;

async fn with_keys() -> TestServer {
    let server = TestServer::start().await;
    for key in ["a", "a/", "a/b/c", "a/b/d", "a/e", "a0", "gone/x", "%FF/%FF"] {
        assert_eq!(server.call("PUT", &format!("/v1/kv/{key}"), &[], b"12").await.status, 200);
    }
    assert_eq!(server.call("DELETE", "/v1/kv/gone/x", &[], &[]).await.status, 200);
    server
}

fn names(page: &Value, list: &str, field: &str) -> Vec<Value> {
    page[list].as_array().unwrap().iter().map(|entry| entry[field].clone()).collect()
}

#[tokio::test]
async fn keys_are_grouped_up_to_their_next_slash() {
    let server = with_keys().await;
    let top = server.get("/v1/folders").await.json();
    let binary = json!({"prefix": {"base64": "/y8="}, "count": 1, "bytes": 5});
    assert_eq!(top["folders"], json!([{"prefix": "a/", "count": 4, "bytes": 23}, binary]));
    assert_eq!((names(&top, "keys", "key"), &top["count"]), (vec![json!("a"), json!("a0")], &json!(7)));
    let inner = server.get("/v1/folders?prefix=a/").await.json();
    assert_eq!(inner["folders"], json!([{"prefix": "a/b/", "count": 2, "bytes": 14}]));
    assert_eq!(names(&inner, "keys", "key"), ["a/", "a/e"]);
    assert_eq!(names(&inner, "keys", "bytes"), [4, 5]);
    assert!(inner["keys"][0].get("value").is_none() && inner.get("cursor").is_none(), "{inner}");
}

#[tokio::test]
async fn pages_list_each_folder_and_key_once() {
    let server = with_keys().await;
    let (mut listed, mut target) = (Vec::new(), "/v1/folders?prefix=a&limit=1".to_owned());
    loop {
        let page = server.get(&target).await.json();
        assert_eq!(page["count"], 6);
        listed.push([names(&page, "folders", "prefix"), names(&page, "keys", "key")].concat());
        let Some(cursor) = page["cursor"].as_str() else { break };
        target = format!("/v1/folders?prefix=a&limit=1&cursor={cursor}");
    }
    assert_eq!(listed, [["a"], ["a/"], ["a0"]]);
    for cursor in ["YQ", "!"] {
        let reply = server.get(&format!("/v1/folders?prefix=b&cursor={cursor}")).await;
        assert_eq!(reply.code(400), "bad_request");
    }
}
